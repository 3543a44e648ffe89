package testkit

import (
	"fmt"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// Writers is a background workload that creates and uses keys until Check is called or the test
// ends.
type Writers struct {
	user User
	stop func()
	wg   sync.WaitGroup

	mu      sync.Mutex
	created map[string]string // description of each acknowledged key, by key ID
}

// writeInterval is a writer's pause between keys. Without it, synctest's virtual clock would never
// advance.
const writeInterval = 100 * time.Millisecond

// Write starts n goroutines that create keys with client u. A request that still fails after the
// client's retries fails the test.
func Write(u User, n int) *Writers {
	end := make(chan struct{})
	w := &Writers{user: u, stop: sync.OnceFunc(func() { close(end) }), created: map[string]string{}}
	u.T.Cleanup(func() { w.stop(); w.wg.Wait() })
	for range n {
		w.wg.Go(func() {
			for {
				select {
				case <-end:
					return
				case <-time.After(writeInterval):
				}
				description := Unique("written")
				id, err := write(u, description)
				if err != nil {
					u.T.Errorf("request failed after all retries: %v", err)
					return
				}
				w.mu.Lock()
				w.created[id] = description
				w.mu.Unlock()
			}
		})
	}
	return w
}

// write creates a key and immediately checks an encrypt and decrypt round trip with it.
func write(u User, description string) (id string, err error) {
	created, err := u.CreateKey(u.T.Context(), &kms.CreateKeyInput{Description: &description})
	if err != nil {
		return "", err
	}
	id = *created.KeyMetadata.KeyId
	sealed, err := u.Encrypt(u.T.Context(), &kms.EncryptInput{KeyId: &id, Plaintext: []byte(description)})
	if err != nil {
		return "", err
	}
	opened, err := u.Decrypt(u.T.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob})
	if err == nil && string(opened.Plaintext) != description {
		err = fmt.Errorf("encrypted %q but decrypted %q", description, opened.Plaintext)
	}
	return id, err
}

func (w *Writers) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.created)
}

// More waits until the writers have created n more keys.
func (w *Writers) More(n int) {
	w.user.T.Helper()
	from := w.count()
	Eventually(w.user.T, "the writers create more keys", func() error {
		if more := w.count() - from; more < n {
			return fmt.Errorf("created %d of %d keys", more, n)
		}
		return nil
	})
}

// Check stops the writers and verifies that each acknowledged key exists exactly once, so that no
// write was lost or duplicated by a retry.
func (w *Writers) Check() {
	u := w.user
	u.T.Helper()
	w.stop()
	w.wg.Wait()
	existing := Keys(u)
	ids := map[string][]string{}
	for id, description := range existing {
		ids[description] = append(ids[description], id)
	}
	for id, description := range w.created {
		if got := ids[description]; len(got) != 1 || got[0] != id {
			u.T.Errorf("acknowledged key %s must exist exactly once; keys with its description: %q", id, got)
		}
	}
	u.T.Logf("checked %d acknowledged keys against %d stored keys", len(w.created), len(existing))
}
