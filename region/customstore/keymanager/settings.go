package keymanager

import "fmt"

// Settings holds the connection settings of a custom key store. Because it contains secrets, it
// prints only the store ID.
type Settings struct {
	Region, StoreID string // StoreID is empty while the store is being created

	// CloudHSM stores only: CloudHsmClusterId, KeyStorePassword and TrustAnchorCertificate.
	Cluster, Password, TrustAnchor string

	// External key stores only: the proxy's https://host, its path ending in /kms/xks/v1, and its
	// SigV4 credential.
	Endpoint, Path      string
	AccessKeyID, Secret string
	VPCEndpointService  string // empty if the proxy has a public endpoint
}

// Format implements fmt.Formatter.
func (s Settings) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "settings of the custom key store %q", s.StoreID)
}

// MarshalText implements encoding.TextMarshaler, for logs and JSON.
func (s Settings) MarshalText() ([]byte, error) { return fmt.Append(nil, s), nil }
