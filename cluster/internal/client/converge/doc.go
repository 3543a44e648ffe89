// Package converge waits until the writes that preceded the wait have taken effect in every Region.
//
// # Why the wait is correct
//
// The wait polls the Regions' leaders in rounds. A round starts when the previous one has ended, but
// its reports are not simultaneous, so an update can move from a Region that has yet to report to
// one that has reported. One round without pending work therefore proves nothing, and neither does
// a pause. The argument rests on four facts instead:
//
//  1. A leader reports after a read barrier, so its report covers every acknowledged write. A node
//     that cannot do so, such as a new leader whose relay has not started, does not report. A round
//     counts only if every Region has reported.
//  2. An update is pending at its sender until the receiver has applied it.
//  3. A Region gets new work for a key only from a client, from the passing of Region time, or by
//     applying a peer's update to that key. Keys do not affect each other.
//  4. A report lists the keys to which a peer's update was applied since the previous report.
//
// Suppose that no Region has work for a key in round n, and none lists it as received in round n+1.
// By (2), every update that a Region had to send before its report in round n was applied before
// round n ended. By (4), the receiver applied it before its own report in round n, which showed that
// no work came of it. By (3), any further work stems from a write or a deadline after the wait
// began. The key has then converged, and stays so whatever happens to it later. This is the double
// collect of termination detection, applied to each key.
//
// The first two successive rounds that count settle all keys but a finite set, which can only shrink.
// Other clients can write as much as they like afterwards without adding to it.
//
// # Keys that are never at rest
//
// If a client keeps rewriting a key of that set, there may never be such a pair of rounds. The wait
// therefore also counts waves. A wave notes the work that the Regions have for the key in one round,
// and ends when all of it is acknowledged, whatever has been added since. The next wave starts with
// the next round. Each wave thus takes the effects of the earlier writes at least one step further,
// and the key has converged after maxSteps waves.
//
// # Limits
//
// A report lists at most 4,096 keys. While a Region has more pending, the wait lasts until that
// Region's backlog is small enough.
package converge
