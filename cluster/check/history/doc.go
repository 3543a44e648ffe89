// Package history records KMS requests, with their start times, end times and responses, for
// consistency checking by package clients.
//
//	rec, err := history.NewRecorder(file, history.Header{Seed: 7})
//	client := kms.New(kms.Options{ …, APIOptions: []func(*middleware.Stack) error{
//		rec.Middleware(history.Client{Name: "c1", Region: "us-east-1", Level: "strong"}),
//	}})
//	…
//	err = rec.Close()
//	h, err := history.Read(file)
//
// A [Recorder] writes JSON Lines in order of completion, either as AWS SDK middleware or from a
// proxy. It replaces plaintexts, ciphertexts, signatures, key policies and grant tokens with HMACs
// under a random key that is never stored, so a history reveals only which values are equal.
//
// A Recorder is safe for concurrent use and starts no goroutines.
package history
