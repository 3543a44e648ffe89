// Command image builds the minimal container image, for several architectures and without a container
// engine. The output is a tar archive for `docker load`, `podman load` and registry tools. The
// directory full holds the scripts of the full image, which the Dockerfile builds.
//
//	go run ./scripts/image -o meridian.tar -tag meridian:latest amd64=bin/amd64/meridian arm64=bin/arm64/meridian
//
// Each binary's directory must also contain the output of scripts/notices.
//
// The archive is reproducible. It is an OCI image layout with an index of all architectures, plus a
// manifest.json for older engines, in which the first architecture gets the plain tag and the
// others get TAG-ARCH.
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

// user is the non-root UID and GID that the container runs as.
const user = 65532

// Images use Docker's media types, because the OCI image format has no health check.
const (
	typeIndex    = "application/vnd.oci.image.index.v1+json"
	typeList     = "application/vnd.docker.distribution.manifest.list.v2+json"
	typeManifest = "application/vnd.docker.distribution.manifest.v2+json"
	typeConfig   = "application/vnd.docker.container.image.v1+json"
	typeLayer    = "application/vnd.docker.image.rootfs.diff.tar.gzip"
)

func main() {
	out := flag.String("o", "meridian.tar", "path of the output archive")
	tag := flag.String("tag", "meridian:latest", "image name and tag")
	flag.Parse()
	if err := write(*out, *tag, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// descriptor is an OCI content descriptor, which references a blob by digest.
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

// legacyManifest is an entry of manifest.json, which older container engines read.
type legacyManifest struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// config is the image configuration blob.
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

// runtimeConfig returns the container's default user, entrypoint, environment and health check.
func runtimeConfig() map[string]any {
	return map[string]any{
		"User":         fmt.Sprintf("%d:%d", user, user),
		"ExposedPorts": map[string]any{"4566/tcp": struct{}{}},
		// Unlike --listen, PORT lets users override it.
		"Env":        []string{"PATH=/bin", "PORT=4566", "MERIDIAN_IN_IMAGE=1"},
		"Entrypoint": []string{"/bin/meridian", "serve", "--drop-in", "--public-credentials"},
		"WorkingDir": "/",
		"StopSignal": "SIGTERM",
		"Healthcheck": map[string]any{ // durations are encoded as nanoseconds
			"Test":     []string{"CMD", "/bin/meridian", "serve", "--health-check"},
			"Interval": 10 * time.Second,
			"Timeout":  5 * time.Second,
			"Retries":  3,
		},
		"Labels": map[string]string{
			"org.opencontainers.image.title":    "meridian",
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
}

// archive writes an image's blobs and index files to a tar stream.
type archive struct {
	tar     *tar.Writer
	written map[string]bool
}

// write creates an image archive at path, with one image for each ARCH=PATH argument in binaries. In
// the manifest for older engines, the first image gets the plain tag and the others get TAG-ARCH.
func write(path, tag string, binaries []string) error {
	if len(binaries) == 0 {
		return fmt.Errorf("no binaries given: pass each as ARCH=PATH, such as amd64=bin/meridian")
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	a := &archive{tar: tar.NewWriter(f), written: map[string]bool{}}
	var images []descriptor
	var legacyList []legacyManifest
	for i, arg := range binaries {
		arch, binary, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("invalid argument %q: want ARCH=PATH, such as amd64=bin/meridian", arg)
		}
		image, legacy, err := a.image(arch, binary)
		if err != nil {
			return err
		}
		legacy.RepoTags = []string{tag}
		if i > 0 {
			legacy.RepoTags[0] += "-" + arch
		}
		images = append(images, image)
		legacyList = append(legacyList, legacy)
	}
	if err := a.index(tag, images, legacyList); err != nil {
		return err
	}
	if err := a.tar.Close(); err != nil {
		return err
	}
	return f.Close()
}

// index writes the files that list the images, in both the OCI layout and Docker's legacy format.
func (a *archive) index(tag string, images []descriptor, list []legacyManifest) error {
	all, err := a.json(typeList, manifest{SchemaVersion: 2, MediaType: typeList, Manifests: images})
	if err != nil {
		return err
	}
	_, version, _ := strings.Cut(tag, ":")
	all.Annotations = map[string]string{
		"org.opencontainers.image.ref.name": version,
		"io.containerd.image.name":          qualified(tag),
	}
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
	return nil
}

// image writes the layer, configuration and manifest for one architecture. It returns the manifest's
// OCI descriptor and the image's entry for Docker's legacy manifest.json.
func (a *archive) image(arch, binary string) (d descriptor, legacy legacyManifest, err error) {
	files, err := rootFiles(binary)
	if err != nil {
		return d, legacy, err
	}
	packed, err := compress(files)
	if err != nil {
		return d, legacy, err
	}
	layer, err := a.blob(typeLayer, packed)
	if err != nil {
		return d, legacy, err
	}
	c, err := a.json(typeConfig, config{
		Architecture: arch,
		OS:           "linux",
		Config:       runtimeConfig(),
		RootFS:       rootFS{Type: "layers", DiffIDs: []string{digest(files)}}, // of the uncompressed layer
	})
	if err != nil {
		return d, legacy, err
	}
	d, err = a.json(typeManifest, manifest{
		SchemaVersion: 2,
		MediaType:     typeManifest,
		Config:        &c,
		Layers:        []descriptor{layer},
	})
	d.Platform = &platform{Architecture: arch, OS: "linux"}
	return d, legacyManifest{Config: blobPath(c.Digest), Layers: []string{blobPath(layer.Digest)}}, err
}

// compress returns b in gzip format.
func compress(b []byte) ([]byte, error) {
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := z.Write(b); err != nil {
		return nil, err
	}
	err = z.Close()
	return packed.Bytes(), err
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

// blob writes b under its digest, unless it is already in the archive, and returns its descriptor.
func (a *archive) blob(mediaType string, b []byte) (descriptor, error) {
	d := descriptor{MediaType: mediaType, Digest: digest(b), Size: len(b)}
	if a.written[d.Digest] {
		return d, nil
	}
	a.written[d.Digest] = true
	return d, a.file(blobPath(d.Digest), b)
}

func (a *archive) file(name string, b []byte) error {
	h := &tar.Header{
		Typeflag: tar.TypeReg,
		Name:     name,
		Mode:     0o644,
		Size:     int64(len(b)),
		ModTime:  time.Unix(0, 0),
		Format:   tar.FormatUSTAR,
	}
	if err := a.tar.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.Copy(a.tar, bytes.NewReader(b))
	return err
}

// qualified returns the fully qualified image name that Kubernetes requests from containerd, which
// does not normalize the name in an imported archive.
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
