package attach

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/textfile"
)

const (
	maxRequestBytes = 1 << 20
	shownTests      = 10 // for each next step

	needsOwnServer = "if a test must have its own server (private, nodes or flags), run the search without it"
)

// An Offer describes the files of the server that tests may share.
type Offer struct {
	SeedFile, IdentityFile string // paths; may be empty
	// SeedRegions are the Regions of the seeded keys that name none. A test's own server has them in its first.
	SeedRegions []string
}

// A RegionsFunc starts those of the wanted Regions that it can, and returns all Regions of the server.
type RegionsFunc func(ctx context.Context, wanted []string) []string

// A Broker responds to the tests of one run, and remembers those that it has sent to a server of their own.
type Broker struct {
	offer   Offer
	regions RegionsFunc
	url     string
	server  *http.Server

	mu               sync.Mutex
	unattachedTests  map[string][]string // the names of tests, by the step that would bring them in
	hasUnnamedServer bool
	wantedRegion     string
}

// Listen starts a Broker on a free loopback port. The caller must call Close.
func Listen(offer Offer, regions RegionsFunc) (*Broker, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort(operate.DefaultHost, "0"))
	if err != nil {
		return nil, err
	}
	path := "/" + rand.Text() // requests name files, so only the command may send them
	b := &Broker{
		offer:           offer,
		regions:         regions,
		url:             "http://" + listener.Addr().String() + path,
		unattachedTests: map[string][]string{},
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+path, b.serve)
	b.server = &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go func() { _ = b.server.Serve(listener) }() // ends with Close
	return b, nil
}

// Close stops the Broker. Its results stay available.
func (b *Broker) Close() { b.server.Close() }

// Env returns the environment entry that leads the test libraries to b.
func (b *Broker) Env() string { return Variable + "=" + b.url }

func (b *Broker) serve(w http.ResponseWriter, r *http.Request) {
	var req Request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&req); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	step := needsOwnServer
	if !req.StartsOwn {
		step = b.missingFlags(r.Context(), req)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case step == "":
	case req.Test == "":
		b.hasUnnamedServer = true
	case !slices.Contains(b.unattachedTests[step], req.Test):
		b.unattachedTests[step] = append(b.unattachedTests[step], req.Test)
	}
	if !req.StartsOwn && !b.seededFor(req) {
		b.wantedRegion = cmp.Or(b.wantedRegion, firstRegion(req))
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response{Attach: step == ""}) // fails only if the test has ended
}

// firstRegion returns the first Region of a test's own server.
func firstRegion(req Request) string { return slices.Concat(req.Regions, operate.DefaultRegions())[0] }

// seededFor reports whether the seeded keys are in the Regions in which a test's own server would have them.
func (b *Broker) seededFor(req Request) bool {
	return !slices.ContainsFunc(b.offer.SeedRegions, func(region string) bool { return region != firstRegion(req) })
}

// missingFlags names the flags with which the server would suit a test, or returns "" if it does.
func (b *Broker) missingFlags(ctx context.Context, req Request) string {
	served := b.regions(ctx, req.Regions)
	missing := func(region string) bool { return !slices.Contains(served, region) }
	wrongRegions := slices.ContainsFunc(req.Regions, missing) || (req.SeedFile != "" && !b.seededFor(req))
	if !wrongRegions && provides(b.offer.SeedFile, req.SeedFile) && provides(b.offer.IdentityFile, req.IdentityFile) {
		return ""
	}

	var flags []string
	if req.SeedFile != "" {
		flags = append(flags, "--seed-file", shortPath(req.SeedFile))
	}
	if req.IdentityFile != "" {
		flags = append(flags, "--identity", shortPath(req.IdentityFile))
	}
	if wrongRegions {
		regions := []string{firstRegion(req)}
		for _, region := range slices.Concat(req.Regions, served) {
			if !slices.Contains(regions, region) {
				regions = append(regions, region)
			}
		}
		flags = append(flags, "--regions", strings.Join(regions, ","))
	}
	return "to share the search's server, pass `" + shellquote.Join(flags...) + "`"
}

// provides reports whether the file offered has the contents of the file wanted, or none is wanted.
func provides(offered, wanted string) bool {
	if wanted == "" {
		return true
	}
	have, haveOK := readRegular(offered)
	want, wantOK := readRegular(wanted)
	return haveOK && wantOK && bytes.Equal(have, want)
}

// readRegular reads a file, unless it is a pipe or a device, which could block.
func readRegular(path string) (text []byte, ok bool) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil, false
	}
	text, err = textfile.ReadFile(os.Open, path, seed.MaxFileBytes)
	return text, err == nil
}

// shortPath returns a path below the current directory as a relative one.
func shortPath(path string) string {
	dir, _ := os.Getwd() // without it, Rel fails
	if relative, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(relative) {
		return relative
	}
	return path
}

// Problem names the tests that have started a server of their own, and the next steps. It is "" if there are none.
func (b *Broker) Problem() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var sentences []string
	for _, step := range slices.Sorted(maps.Keys(b.unattachedTests)) {
		tests := b.unattachedTests[step]
		names := strings.Join(tests[:min(len(tests), shownTests)], ", ")
		if len(tests) > shownTests {
			names += fmt.Sprintf(" and %d more", len(tests)-shownTests)
		}
		subject := names + " started a server of its own"
		if len(tests) > 1 {
			subject = names + " started their own server"
		}
		sentences = append(sentences, subject+", and so met no fault; "+step)
	}
	if sentences == nil && b.hasUnnamedServer { // otherwise, the libraries have started those servers
		return "the command started a Meridian server of its own, which gets no faults; " +
			"let its tests use MERIDIAN_ENDPOINT, or run the search without them"
	}
	return strings.Join(sentences, ". ")
}

// WantedRegion returns a Region in which a test expects the seeded keys that name none, if they are elsewhere.
func (b *Broker) WantedRegion() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.wantedRegion
}
