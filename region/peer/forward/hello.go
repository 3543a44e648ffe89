package forward

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// Version is the protocol version of the internal port.
const Version = 1

// maxHello is the size limit of an encoded Hello, in bytes.
const maxHello = 512

// Connection kinds, sent as the first byte of the handshake.
const (
	kindRaft    = 'R'
	kindRPC     = 'F'
	kindLease   = 'L'
	kindGateway = 'D'
	kindAdmin   = 'A'
)

// A client requests a multiplexed session by setting muxFlag in the handshake's first byte, the
// letter that gives the connection kind (the flag makes it lower case). All streams of the session
// are of that kind. The server replies with muxAck.
const (
	muxFlag = 0x20
	muxAck  = 1
)

func kindByte(kind byte, multiplex bool) byte {
	if multiplex {
		return kind | muxFlag
	}
	return kind
}

// Hello is the handshake message that identifies the dialing node.
type Hello struct {
	Version uint8  `cbor:"1,keyasint"`
	Cluster string `cbor:"2,keyasint"` // cluster ID
	Region  string `cbor:"3,keyasint"`
	Node    string `cbor:"4,keyasint"` // name of the dialing node
}

// check returns an error unless got has the same protocol version, cluster and Region as want.
func (want Hello) check(got Hello) error {
	switch {
	case got.Version != want.Version:
		return fmt.Errorf("unsupported protocol version %d; this node uses version %d", got.Version, want.Version)
	case got.Cluster != want.Cluster:
		return fmt.Errorf("peer belongs to a different cluster (%q)", got.Cluster)
	case got.Region != want.Region:
		return fmt.Errorf("peer belongs to a different Region (%q)", got.Region)
	}
	return nil
}

// writeHello writes the handshake: the kind byte, a 16-bit big-endian length and the CBOR Hello.
func writeHello(w io.Writer, kind byte, h Hello) error {
	body := canonical.Marshal(h)
	b := make([]byte, 3, 3+len(body))
	b[0] = kind
	binary.BigEndian.PutUint16(b[1:], uint16(len(body)))
	_, err := w.Write(append(b, body...))
	return err
}

// readHello reads a handshake written by writeHello.
func readHello(r io.Reader) (kind byte, h Hello, err error) {
	var head [3]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, Hello{}, err
	}
	n := binary.BigEndian.Uint16(head[1:])
	if n > maxHello {
		return 0, Hello{}, fmt.Errorf("handshake of %d bytes exceeds the limit of %d", n, maxHello)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, Hello{}, err
	}
	if err := canonical.Unmarshal(body, &h); err != nil {
		return 0, Hello{}, err
	}
	return head[0], h, nil
}
