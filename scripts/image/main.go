// Command image writes a container image of the program for several processors, with no engine to build it: a tar archive that
// `docker load`, `podman load` and tools for registries read.
//
//	go run ./scripts/image -o meridian.tar -tag meridian:latest amd64=bin/amd64/meridian arm64=bin/arm64/meridian
//
// Each program's directory must also contain the output of scripts/notices.
//
// The same programs give the same bytes. The archive is an OCI layout with an index of all processors, and has beside it the list that
// older engines want: the first processor has the tag, each other one the tag with its name behind.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// user is the user id that runs the program: any but root's.
const user = 65532

// Media types. Those of images are Docker's: OCI's have no health check.
const (
	typeIndex    = "application/vnd.oci.image.index.v1+json"
	typeList     = "application/vnd.docker.distribution.manifest.list.v2+json"
	typeManifest = "application/vnd.docker.distribution.manifest.v2+json"
	typeConfig   = "application/vnd.docker.container.image.v1+json"
	typeLayer    = "application/vnd.docker.image.rootfs.diff.tar.gzip"
)

func main() {
	out := flag.String("o", "meridian.tar", "archive to write")
	tag := flag.String("tag", "meridian:latest", "name of the image")
	flag.Parse()
	if err := write(*out, *tag, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// descriptor names a blob.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    *platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
}

type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Config        *descriptor  `json:"config,omitempty"`
	Layers        []descriptor `json:"layers,omitempty"`
	Manifests     []descriptor `json:"manifests,omitempty"`
}

// loadable is an entry of manifest.json, which older engines read.
type loadable struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// config is the image's configuration.
type config struct {
	Architecture string         `json:"architecture"`
	OS           string         `json:"os"`
	Config       map[string]any `json:"config"`
	RootFS       rootFS         `json:"rootfs"`
}

type rootFS struct {
	Type    string   `json:"type"`
	DiffIDs []string `json:"diff_ids"`
}

// run is how a container of the image runs.
func run() map[string]any {
	return map[string]any{
		"User":         fmt.Sprintf("%d:%d", user, user),
		"ExposedPorts": map[string]any{"4566/tcp": struct{}{}},
		"Env":          []string{"PATH=/bin", "AWS_ENDPOINT_URL_KMS=http://127.0.0.1:4566"},
		"Entrypoint":   []string{"/bin/meridian", "serve", "--drop-in", "--listen", "0.0.0.0:4566", "--public-credentials"},
		"WorkingDir":   "/",
		"StopSignal":   "SIGTERM",
		"Healthcheck": map[string]any{ // in nanoseconds
			"Test": []string{"CMD", "/bin/meridian", "status"}, "Interval": 10 * time.Second, "Timeout": 5 * time.Second, "Retries": 3,
		},
		"Labels": map[string]string{"org.opencontainers.image.title": "meridian", "org.opencontainers.image.licenses": "Apache-2.0"},
	}
}

// archive is the image as it is written: blobs and the files that name them.
type archive struct {
	tar  *tar.Writer
	have map[string]bool
}

func write(path, tag string, programs []string) error {
	if len(programs) == 0 {
		return fmt.Errorf("no programs: name them as amd64=PATH")
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	a := &archive{tar.NewWriter(f), map[string]bool{}}
	var images []descriptor
	var list []loadable
	for i, arg := range programs {
		arch, program, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not of the form amd64=PATH", arg)
		}
		image, old, err := a.image(arch, program)
		if err != nil {
			return err
		}
		old.RepoTags = []string{tag}
		if i > 0 {
			old.RepoTags[0] += "-" + arch
		}
		images, list = append(images, image), append(list, old)
	}
	all, err := a.json(typeList, manifest{SchemaVersion: 2, MediaType: typeList, Manifests: images})
	if err != nil {
		return err
	}
	_, version, _ := strings.Cut(tag, ":")
	all.Annotations = map[string]string{"org.opencontainers.image.ref.name": version, "io.containerd.image.name": qualified(tag)}
	for _, file := range []struct {
		name string
		v    any
	}{
		{"oci-layout", map[string]string{"imageLayoutVersion": "1.0.0"}},
		{"index.json", manifest{SchemaVersion: 2, MediaType: typeIndex, Manifests: []descriptor{all}}},
		{"manifest.json", list},
	} {
		text, err := json.Marshal(file.v)
		if err != nil {
			return err
		}
		if err := a.file(file.name, text); err != nil {
			return err
		}
	}
	if err := a.tar.Close(); err != nil {
		return err
	}
	return f.Close()
}

// image writes the blobs of one processor's image.
func (a *archive) image(arch, program string) (d descriptor, old loadable, err error) {
	files, err := rootFiles(program)
	if err != nil {
		return d, old, err
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		return d, old, err
	}
	if _, err := z.Write(files); err != nil {
		return d, old, err
	}
	if err := z.Close(); err != nil {
		return d, old, err
	}
	layer, err := a.blob(typeLayer, packed.Bytes())
	if err != nil {
		return d, old, err
	}
	c, err := a.json(typeConfig, config{arch, "linux", run(), rootFS{"layers", []string{digest(files)}}})
	if err != nil {
		return d, old, err
	}
	d, err = a.json(typeManifest, manifest{SchemaVersion: 2, MediaType: typeManifest, Config: &c, Layers: []descriptor{layer}})
	d.Platform = &platform{arch, "linux"}
	return d, loadable{Config: blobPath(c.Digest), Layers: []string{blobPath(layer.Digest)}}, err
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return "sha256:" + hex.EncodeToString(sum[:])
}

func blobPath(digest string) string { return "blobs/" + strings.Replace(digest, ":", "/", 1) }

func (a *archive) json(mediaType string, v any) (descriptor, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return descriptor{}, err
	}
	return a.blob(mediaType, text)
}

// blob writes what its digest names, once.
func (a *archive) blob(mediaType string, b []byte) (descriptor, error) {
	d := descriptor{MediaType: mediaType, Digest: digest(b), Size: len(b)}
	if a.have[d.Digest] {
		return d, nil
	}
	a.have[d.Digest] = true
	return d, a.file(blobPath(d.Digest), b)
}

func (a *archive) file(name string, b []byte) error {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(b)), ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR}
	if err := a.tar.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.Copy(a.tar, bytes.NewReader(b))
	return err
}

// qualified is a name in the form under which Kubernetes asks containerd for an image. containerd takes the name in the archive as it is.
func qualified(tag string) string {
	first, _, several := strings.Cut(tag, "/")
	switch {
	case !several:
		return "docker.io/library/" + tag
	case first != "localhost" && !strings.ContainsAny(first, ".:"):
		return "docker.io/" + tag
	}
	return tag
}
