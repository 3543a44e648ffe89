package effects

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

const east, west = "us-east-1", "eu-west-1"

const keyPolicy = `{"Version":"2012-10-17",
	"Statement":[{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}]}`

// recordRun sends each kind of write to a real server, and lets each kind of scheduled work fall due.
func recordRun(t *testing.T) (run Run) {
	synctest.Test(t, func(t *testing.T) {
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", east+","+west)
		var recorder Recorder
		clientOf := func(region string) *kms.Client {
			return kms.New(kms.Options{
				Region:       region,
				BaseEndpoint: new("http://" + server.File.Addr(server.File.Port)),
				Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
				HTTPClient:   &http.Client{Transport: recorder.Wrap(server.HTTP.Transport)},
			})
		}
		converge := func() {
			_, err := server.Client().AwaitConverged(t.Context())
			kmstest.OK(t, err)
		}

		run = Run{Began: time.Now(), Logs: map[string][]Record{}}
		changeSingleRegionKey(t, clientOf(east))
		importMaterial(t, clientOf(east))
		changeMultiRegionKey(t, clientOf(east), clientOf(west), converge)
		kmstest.OK(t, server.AdvanceClock(t.Context(), 100*24*time.Hour, func(view.DueEvent) error { return nil }))
		converge()
		run.Converged = time.Now()
		run.Writes = recorder.Writes()

		time.Sleep(SchedulerDelay)
		for _, region := range server.File.Regions {
			leader, err := server.Client().Leader(t.Context(), &region)
			kmstest.OK(t, err)
			log, err := ReadLog(t.Context(), leader)
			kmstest.OK(t, err)
			for i := range log {
				log[i].Applied = run.Converged
			}
			run.Logs[region.Name] = log
		}
	})
	return run
}

func send[In, Out any](t *testing.T, op func(context.Context, *In, ...func(*kms.Options)) (Out, error), in In) Out {
	t.Helper()
	out, err := op(t.Context(), &in)
	kmstest.OK(t, err)
	return out
}

func changeSingleRegionKey(t *testing.T, c *kms.Client) {
	key := send(t, c.CreateKey, kms.CreateKeyInput{Description: new("first"), Policy: new(keyPolicy)}).KeyMetadata.Arn
	send(t, c.DisableKey, kms.DisableKeyInput{KeyId: key})
	send(t, c.ScheduleKeyDeletion, kms.ScheduleKeyDeletionInput{KeyId: key})
	send(t, c.CancelKeyDeletion, kms.CancelKeyDeletionInput{KeyId: key})
	send(t, c.EnableKey, kms.EnableKeyInput{KeyId: key})
	send(t, c.EnableKey, kms.EnableKeyInput{KeyId: key}) // has nothing to change
	send(t, c.EnableKeyRotation, kms.EnableKeyRotationInput{KeyId: key})
	send(t, c.DisableKeyRotation, kms.DisableKeyRotationInput{KeyId: key})
	send(t, c.EnableKeyRotation, kms.EnableKeyRotationInput{KeyId: key, RotationPeriodInDays: new(int32(90))})
	send(t, c.RotateKeyOnDemand, kms.RotateKeyOnDemandInput{KeyId: key})
	send(t, c.CreateAlias, kms.CreateAliasInput{TargetKeyId: key, AliasName: new("alias/a")})
}

func importMaterial(t *testing.T, c *kms.Client) {
	key := send(t, c.CreateKey, kms.CreateKeyInput{Origin: types.OriginTypeExternal}).KeyMetadata.KeyId
	wrapping := send(t, c.GetParametersForImport, kms.GetParametersForImportInput{
		KeyId:             key,
		WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256,
		WrappingKeySpec:   types.WrappingKeySpecRsa2048,
	})
	public, err := x509.ParsePKIXPublicKey(wrapping.PublicKey)
	kmstest.OK(t, err)
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), make([]byte, 32), nil)
	kmstest.OK(t, err)

	in := kms.ImportKeyMaterialInput{
		KeyId:                key,
		ImportToken:          wrapping.ImportToken,
		EncryptedKeyMaterial: wrapped,
		ValidTo:              new(time.Now().Add(time.Hour + time.Millisecond)),
	}
	send(t, c.ImportKeyMaterial, in)
	send(t, c.DeleteImportedKeyMaterial, kms.DeleteImportedKeyMaterialInput{KeyId: key})
	send(t, c.ImportKeyMaterial, in)
	in.ValidTo = new(in.ValidTo.Add(time.Hour))
	send(t, c.ImportKeyMaterial, in) // changes only the expiry date
}

func changeMultiRegionKey(t *testing.T, inEast, inWest *kms.Client, converge func()) {
	key := send(t, inEast.CreateKey, kms.CreateKeyInput{MultiRegion: new(true)}).KeyMetadata.KeyId
	replica := kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: new(west), Description: new("replica")}
	replica.Policy = new(keyPolicy)
	send(t, inEast.ReplicateKey, replica)
	converge()
	send(t, inEast.UpdatePrimaryRegion, kms.UpdatePrimaryRegionInput{KeyId: key, PrimaryRegion: new(west)})
	converge()

	deletion := kms.ScheduleKeyDeletionInput{KeyId: key, PendingWindowInDays: new(int32(7))}
	send(t, inWest.ScheduleKeyDeletion, deletion)
	send(t, inEast.ScheduleKeyDeletion, deletion)
}

// An editor changes a copy of a correct run into that of a defective server.
type editor struct {
	Run
	t *testing.T
}

func newEditor(t *testing.T, run Run) *editor {
	e := &editor{run, t}
	e.Writes = (&Recorder{writes: run.Writes}).Writes()
	e.Logs = map[string][]Record{}
	for region, log := range run.Logs {
		for _, record := range log {
			record.commands = slices.Clone(record.commands)
			for i, c := range record.commands {
				record.commands[i].events = slices.Clone(c.events)
			}
			e.Logs[region] = append(e.Logs[region], record)
		}
	}
	return e
}

// find returns the first matching command in a Region's log.
func (e *editor) find(region string, matches func(command) bool) (*Record, *command) {
	for i := range e.Logs[region] {
		record := &e.Logs[region][i]
		if j := slices.IndexFunc(record.commands, matches); j >= 0 {
			return record, &record.commands[j]
		}
	}
	e.t.Fatalf("the log of %s has no matching command", region)
	return nil, nil
}

// first returns the first command of an operation in the log of east.
func (e *editor) first(operation string) (*Record, *command) {
	return e.find(east, func(c command) bool { return c.operation == operation })
}

// scheduled returns the first command that has the named event, and that no client sent.
func (e *editor) scheduled(region, event string) (*Record, *command) {
	isNamed := func(logged keyengine.Event) bool {
		ofKey, ok := logged.(keyengine.FamilyEvent)
		return ok && family.EventName(ofKey.Event) == event
	}
	return e.find(region, func(c command) bool { return c.dedupKey == "" && slices.ContainsFunc(c.events, isNamed) })
}

// write returns the first write of an operation.
func (e *editor) write(operation string) *Write {
	return &e.Writes[slices.IndexFunc(e.Writes, func(w Write) bool { return w.operation == operation })]
}

// changeNewKey changes the settings of the key that a command creates.
func changeNewKey(c *command, change func(*keyengine.Key)) {
	for i, event := range c.events {
		if created, ok := event.(keyengine.KeyCreated); ok {
			change(&created.Key)
			c.events[i] = created
		}
	}
}

// changeEvent changes the command's events of type E.
func changeEvent[E family.Event](c *command, change func(*E)) {
	for i, logged := range c.events {
		ofKey, _ := logged.(keyengine.FamilyEvent)
		if event, ok := ofKey.Event.(E); ok {
			change(&event)
			c.events[i] = keyengine.FamilyEvent{Ref: ofKey.Ref, Event: event}
		}
	}
}
