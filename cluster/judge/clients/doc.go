// Package clients checks a recorded history of KMS requests for consistency violations visible to
// clients.
//
//	h, err := history.Read(file)
//	for _, v := range clients.All(h, clients.Options{}) {
//		fmt.Println(v)
//	}
//
// [Linearizable] uses Porcupine to check the writes and strongly consistent reads of each key,
// alias and grant in a Region. [Sessions] checks read-your-writes and monotonic reads. [Fresh]
// checks each consistency level's staleness bound. [Decrypts] checks that ciphertexts decrypt to
// their plaintexts in every Region. [Converged] checks that the Regions agree after the "quiet"
// mark.
//
// A failing verdict includes a small counterexample. The checkers are conservative: a request with
// an unknown outcome may or may not have taken effect, and a key created before the recording may
// be in any state. Package protocol checks the changes that Regions make on their own. This package
// is deterministic except for the linearizability checker's timeouts.
package clients
