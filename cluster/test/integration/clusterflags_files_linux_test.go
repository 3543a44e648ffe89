package integration_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
)

func TestCertificateFromDescriptor(t *testing.T) {
	work, err := filepath.EvalSymlinks(enterWorkDir(t))
	must(t, err)
	must(t, os.Symlink("key.pem", "current.pem"))
	file, err := os.Open("cert.pem")
	must(t, err)
	defer file.Close()

	var o clusterflags.Flags
	must(t, load(&o, fmt.Sprintf("--tls-certificate /dev/fd/%d --tls-key current.pem", file.Fd())))
	if want := filepath.Join(work, "cert.pem"); o.Certificate.File != want {
		t.Errorf("the gateway is to read %s, want %s", o.Certificate.File, want)
	}
	if got := filepath.Base(o.Certificate.Key); got != "current.pem" {
		t.Errorf("the gateway is to read %s, want the link current.pem", got)
	}
}

// Only a gateway in this process can still read a file that was opened and then deleted.
func TestKeyFromDescriptorOfDeletedFile(t *testing.T) {
	enterWorkDir(t)
	file, err := os.Open("key.pem")
	must(t, err)
	defer file.Close()
	must(t, os.Remove("key.pem"))
	name := fmt.Sprintf("/dev/fd/%d", file.Fd())
	args := "--tls-certificate cert.pem --tls-key " + name

	wantUsageError(t, args, load(new(clusterflags.Flags), args), "save it in a file")

	var oneProcess clusterflags.Flags
	oneProcess.Exclusive = true
	must(t, load(&oneProcess, args))
	if got := oneProcess.Certificate.Key; got != name {
		t.Errorf("the gateway is to read %s, want %s", got, name)
	}
}

func TestCertificateFromPipeIsRejected(t *testing.T) {
	enterWorkDir(t)
	for file, format := range map[string]string{
		"cert.pem": "--tls-certificate /dev/fd/%d --tls-key key.pem",
		"key.pem":  "--tls-certificate cert.pem --tls-key /dev/fd/%d",
	} {
		text, err := os.ReadFile(file)
		must(t, err)
		r, w, err := os.Pipe()
		must(t, err)
		defer r.Close()
		_, err = w.Write(text)
		must(t, err)
		must(t, w.Close())

		args := fmt.Sprintf(format, r.Fd())
		wantUsageError(t, args, load(new(clusterflags.Flags), args), "save it in a file")
	}
}
