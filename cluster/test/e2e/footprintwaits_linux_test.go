package e2e

import (
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/compare/bench"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/procstat"
)

// oneClient measures what one sequential client waits for at one server.
type oneClient struct {
	*footprint
	t          *testing.T
	subject    string
	server     *measuredServer
	east, west kmstest.User
}

func (f *footprint) newClient(t *testing.T, s subject) *oneClient {
	server := s.start(t)
	c := &oneClient{f, t, s.name, server, server.client(east), server.client(west)}
	c.east.Make(false)
	return c
}

func (f *footprint) measureWaits(t *testing.T, s subject) {
	c := f.newClient(t, s)
	isMeridian := s.name == earlier || s.name == current
	if s.name != localKMS { // it has one Region and no reset
		c.measureFirstReplica()
	}
	c.measureRequests()
	if isMeridian {
		c.measureConvergence()
		c.measureFaults()
		c.measureBoto3("single", "multi", "parallel")
	} else {
		c.measureBoto3("single") // moto cannot decrypt with a replica
	}
	if s.name == current { // an earlier binary comes without its library
		c.measurePytest()
	}
	if s.name != localKMS {
		c.measureResets()
	}
}

// timed returns how many milliseconds f takes.
func timed(f func()) float64 {
	began := time.Now()
	f()
	return millisecondsSince(began)
}

// median records the median of n samples.
func (c *oneClient) median(row string, n int, sample func() float64) {
	var samples []float64
	for range n {
		samples = append(samples, sample())
	}
	c.add(row+", ms", c.subject, bench.SpreadOf(samples).Median)
}

// mean records the mean of n samples, for a row in which the occasional slow sample matters.
func (c *oneClient) mean(row string, n int, sample func() float64) {
	var sum float64
	for range n {
		sum += sample()
	}
	c.add(row+", ms", c.subject, sum/float64(n))
}

func (c *oneClient) must(_ any, err error) {
	c.t.Helper()
	ok(c.t, err)
}

func (c *oneClient) post(path, body string) {
	c.t.Helper()
	resp, err := httpClient.Post("http://"+c.server.addr+path, "application/json", strings.NewReader(body))
	ok(c.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		c.t.Fatalf("POST %s: %s: %s (%v)", path, resp.Status, text, err)
	}
}

func (c *oneClient) converge() { c.post("/_meridian/v1/converge", "{}") }

func (c *oneClient) reset() {
	if c.subject == moto {
		c.post("/moto-api/reset", "")
	} else {
		c.post("/_meridian/reset", "")
	}
}

func (c *oneClient) replicate(key string) {
	c.must(c.east.ReplicateKey(c.t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: new(west)}))
}

func (c *oneClient) newReplicatedKey() string {
	key := c.east.Make(true)
	c.replicate(key)
	c.converge()
	return key
}

// requireReady fails the test if a wait for convergence returned early.
func (c *oneClient) requireReady(key string, inWest types.MultiRegionKeyType) {
	m, err := c.west.Describe(key)
	ok(c.t, err)
	if role := m.MultiRegionConfiguration.MultiRegionKeyType; m.KeyState != types.KeyStateEnabled || role != inWest {
		c.t.Fatalf("after convergence, the key is a %s in state %s", role, m.KeyState)
	}
}

func (c *oneClient) measureFirstReplica() {
	key := c.east.Make(true)
	c.add("The first replica of a new server, polled until usable, ms", c.subject, timed(func() {
		c.replicate(key)
		for began := time.Now(); time.Since(began) < time.Minute; <-time.After(200 * time.Microsecond) {
			if m, err := c.west.Describe(key); err == nil && m.KeyState == types.KeyStateEnabled {
				return
			}
		}
		c.t.Fatal("the replica did not become usable")
	}))
}

func (c *oneClient) measureRequests() {
	key := c.east.Make(false)
	c.median("Encrypt", 50, func() float64 { return timed(func() { c.east.Seal(key, "hello") }) })
	c.median("CreateKey", 11, func() float64 { return timed(func() { c.east.Make(false) }) })
}

func (c *oneClient) measureConvergence() {
	var keys []string
	c.median("ReplicateKey, then wait for convergence", 3, func() float64 {
		key := c.east.Make(true)
		keys = append(keys, key)
		defer c.requireReady(key, types.MultiRegionKeyTypeReplica)
		return timed(func() {
			c.replicate(key)
			c.converge()
		})
	})
	c.median("UpdatePrimaryRegion, then wait for convergence", len(keys), func() float64 {
		in := &kms.UpdatePrimaryRegionInput{KeyId: new(keys[0]), PrimaryRegion: new(west)}
		keys = keys[1:]
		defer c.requireReady(*in.KeyId, types.MultiRegionKeyTypePrimary)
		return timed(func() {
			c.must(c.east.UpdatePrimaryRegion(c.t.Context(), in))
			c.converge()
		})
	})
}

func (c *oneClient) measureFaults() {
	key, period := c.newReplicatedKey(), int32(90)
	c.median("Heal a partition of 100 ms, then wait for convergence", 3, func() float64 {
		c.post("/_meridian/v1/partitions", `{"regions": ["`+east+`", "`+west+`"]}`)
		period++
		c.must(c.east.EnableKeyRotation(c.t.Context(), &kms.EnableKeyRotationInput{KeyId: &key, RotationPeriodInDays: &period}))
		<-time.After(100 * time.Millisecond)
		return timed(func() {
			c.post("/_meridian/v1/heal", "")
			c.converge()
		})
	})
	c.median("Advance the clock by an hour", 3, func() float64 {
		return timed(func() { c.post("/_meridian/v1/clock/advance", `{"by": "1h"}`) })
	})
	c.mean("End an outage, then CreateKey", 4, func() float64 {
		c.post("/_meridian/v1/regions/"+east+"/stop", "{}")
		<-time.After(200*time.Millisecond + rand.N(150*time.Millisecond)) // any phase of the gateway's probes
		return timed(func() {
			c.post("/_meridian/v1/regions/"+east+"/start", "")
			c.east.Make(false)
		})
	})
}

func (c *oneClient) measureResets() {
	c.median("Reset, then CreateKey", 5, func() float64 {
		key := c.east.Make(true)
		c.replicate(key)
		c.west.Await(key, types.KeyStateEnabled)
		return timed(func() {
			c.reset()
			c.east.Make(false)
		})
	})
	in := &kms.CreateKeyInput{KeySpec: types.KeySpecRsa2048, KeyUsage: types.KeyUsageTypeSignVerify}
	c.mean("An RSA-2048 key and, 200 ms later, a reset", 6, func() float64 {
		creating := timed(func() { c.must(c.east.CreateKey(c.t.Context(), in)) })
		<-time.After(200 * time.Millisecond) // the rest of a test
		return creating + timed(c.reset)
	})
}

// measureBoto3 runs testdata/typical.py in the given modes.
func (c *oneClient) measureBoto3(modes ...string) {
	if exec.Command("python3", "-c", "import importlib.util as u; assert u.find_spec('boto3')").Run() != nil {
		c.t.Log("the boto3 rows need python3 with boto3")
		return
	}
	rows := map[string]string{
		"single":   "A boto3 test in one Region",
		"multi":    "A boto3 test with a replica",
		"parallel": "A boto3 test with a replica, four parallel workers",
	}
	cmd := exec.Command("python3", append([]string{"testdata/typical.py", "http://" + c.server.addr}, modes...)...)
	cmd.Env = append(cleanEnv(), "AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	ok(c.t, err)
	for i, field := range strings.Fields(string(out)) {
		ms, err := strconv.ParseFloat(field, 64)
		ok(c.t, err)
		c.add(rows[modes[i]]+", ms", c.subject, ms)
	}
}

// measurePytest runs testdata/typical_pytest.py with the checkout's Python library.
func (c *oneClient) measurePytest() {
	if exec.Command("python3", "-c", "import boto3, pytest").Run() != nil {
		c.t.Log("the pytest row needs python3 with boto3 and pytest")
		return
	}
	cmd := exec.Command("python3", "-B", "testdata/typical_pytest.py")
	cmd.Env = append(cleanEnv(), "PYTHONPATH=../../packages/python", "MERIDIAN_ENDPOINT=http://"+c.server.addr)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	ok(c.t, err)
	ms, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	ok(c.t, err)
	c.add("A pytest test with the fixture `meridian_env`, ms", c.subject, ms)
}

// measureResetMemory records whether resets leak. Each figure is the median over the last 50 resets,
// because a single reading depends on when the garbage collector last ran.
func (f *footprint) measureResetMemory(t *testing.T, s subject) {
	c := f.newClient(t, s)
	var readings []float64
	for resets := 1; resets <= 1000; resets++ {
		c.reset()
		c.east.Make(false)
		memory, _, err := procstat.ResidentMemory(c.server.pid)
		ok(t, err)
		readings = append(readings, float64(memory)/(1<<20))
		if resets == 100 || resets == 1000 {
			row := "`serve` after " + strconv.Itoa(resets) + " resets: anonymous memory, MiB"
			f.add(row, s.name, bench.SpreadOf(readings[resets-50:]).Median)
		}
	}
}
