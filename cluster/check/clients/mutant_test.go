package clients_test

import (
	"bytes"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/mutanttest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// TestReplicaUnderFaults uses a replica while a follower lags, the leader changes and the replica is
// deleted. It ignores the responses, and leaves the verdict to the checkers.
func TestReplicaUnderFaults(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	var text bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 3}})
		rec, err := history.NewRecorder(&text, history.Header{})
		kmstest.OK(t, err)
		recorded := func(u kmstest.User) kmstest.User {
			return u.With(func(o *kms.Options) {
				o.APIOptions = append(o.APIOptions, rec.Middleware(history.Client{Name: "c", Region: o.Region}))
			})
		}
		primary, replica := recorded(c.KMS(east).Trying(20)), recorded(c.KMS(west).Trying(20))
		key := primary.Make(true)
		primary.Replicate(key, replica)

		leader := c.Leader(west)
		region, _ := c.File.Region(west)
		follower := slices.DeleteFunc(region.Names(), func(name string) bool { return name == leader })[0]
		slow := fault.Rule{Kind: fault.Delay, A: leader, B: follower, Latency: 100 * time.Millisecond}
		kmstest.OK(t, c.AddFaults(ctx, slow))
		for _, value := range []string{"1", "2", "3"} {
			tags := []types.Tag{{TagKey: new("n"), TagValue: &value}}
			_, _ = recorded(c.At(leader)).TagResource(ctx, &kms.TagResourceInput{KeyId: &key, Tags: tags})
			_, _ = recorded(c.At(follower)).ListResourceTags(ctx, &kms.ListResourceTagsInput{KeyId: &key})
		}
		kmstest.OK(t, c.Heal(ctx, "", ""))

		_, _ = replica.DisableKey(ctx, &kms.DisableKeyInput{KeyId: &key})
		kmstest.OK(t, c.Kill(ctx, c.Leader(west)))
		time.Sleep(10 * time.Second)
		_, _ = replica.Encrypt(ctx, &kms.EncryptInput{KeyId: &key, Plaintext: []byte("x")})

		_, _ = replica.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key})
		kmstest.OK(t, c.AdvanceClock(ctx, 31*24*time.Hour, func(view.DueEvent) error { return nil }))
		_, _ = replica.Describe(key)
		_, _ = primary.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
		time.Sleep(5 * time.Second)
		_, _ = replica.Describe(key)

		recording.NewFaultMarker(faultlog.Open(c.Dir, nil), rec).Write()
		kmstest.OK(t, rec.Close())
	})
	for _, v := range violations(t, text.Bytes()) {
		t.Error(v)
	}
}

// TestMutants injects defects that affect only multi-Region keys into the server. The checkers must
// find each from the clients' history alone.
func TestMutants(t *testing.T) {
	const (
		scheduler = "func (r *Region) runScheduler(ctx context.Context) {\n"
		barrier   = "	h := r.holder.Load()\n	announced, leased := h.Known(r.ticks)\n"
	)
	mutants := []struct {
		defect, symptom string
		edit            [3]string
	}{{
		"a new leader loses a replica's DisableKey", "DisableKey left it Disabled, but then Encrypt succeeded",
		[3]string{"../../../region/leader_scheduler.go", scheduler, scheduler + `
			wake.Sleep(ctx, 40*leaderRetryDelay)
			for ref, l := range r.view().Families() {
				p, err := r.activeProposer()
				if err == nil && l.State.String() == "Disabled" && l.Record.Primary != r.Place.Region {
					facts := r.systemFacts()
					facts.Caller.Account = ref.Account
					enable := keyengine.EnableKey{Request: &kmsapi.EnableKeyRequest{KeyId: &ref.KeyID}}
					p.submit(ctx, &proposal{command: enable, facts: facts})
				}
			}
		`},
	}, {
		"a deleted replica returns", "but then DescribeKey showed it to be (Creating|Enabled)",
		[3]string{
			"../../../keyengine/family/receive.go",
			"case m != nil && !m.Gone && d.local.Inc.Less(m.Inc):",
			"case m != nil && (m.Gone || d.local.Inc.Less(m.Inc)):",
		},
	}, {
		"a follower serves an older tag", "tag n of key mrk-.* are not linearizable",
		[3]string{"../../../region/read_barrier.go", barrier, `
			if id := kmsapi.Member[*string](in, "KeyId"); op.Name == "ListResourceTags" && (*id)[:4] == "mrk-" {
				return true
			}
		` + barrier},
	}}
	edits := map[string][][3]string{}
	for _, m := range mutants {
		edits[m.defect] = [][3]string{m.edit}
	}
	suite := mutanttest.Build(t, edits, ".")
	for _, m := range mutants {
		t.Run(m.defect, func(t *testing.T) {
			t.Log(suite.Kills(t, m.defect, ".", "^TestReplicaUnderFaults$", regexp.MustCompile(".*"+m.symptom+".*")))
		})
	}
}
