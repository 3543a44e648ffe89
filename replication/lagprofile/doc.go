// Package lagprofile defines lag profiles: configurable delays that simulate eventual consistency,
// mainly in cross-Region replication.
//
// A [Profile] assigns a delay distribution to each [Class] of message, either for all links or for
// one direction between two Regions. Each delay is a deterministic function of the profile's seed
// and the message, so a new leader computes the same delay as its predecessor.
//
// Profiles are written in YAML, and [Presets] lists the built-in ones. The package only computes
// delays; package replication applies them. It reads no clock and starts no goroutines.
//
//	p, err := lagprofile.Preset("aws-like")
//	d := p.Delay(lagprofile.Link{From: "us-east-1", To: "eu-west-1"}, lagprofile.Creation, key, version)
package lagprofile
