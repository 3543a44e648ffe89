// Package sessions is a cluster's credential store. It resolves long-term access keys from the
// identity file, the public development keys, and temporary session credentials.
//
//	s, err := sessions.Open(sessions.Config{File: path, Seal: key, Partition: "aws", …})
//	known, err := s.Find(accessKeyID, token, time.Now()) // for signature verification
//	go s.Watch(ctx)
//
// Changes to the identity file take effect within a second. An invalid file is ignored, and the
// error is reported in the log and by [Store.State].
//
// Sessions are stateless: the token contains the session's secret key, encrypted and authenticated
// under a cluster-wide key, so any node in any Region can validate it. A session ends when it
// expires or when its user or role is removed from the file. Secrets never appear in logs or
// errors.
//
// A Store is safe for concurrent use.
package sessions
