// Package clients checks a recorded history of KMS requests for consistency violations visible to
// clients. It includes the linearizability checker.
//
//	h, err := history.Read(file)
//	for _, v := range clients.CheckAll(h, clients.Options{}) {
//		fmt.Println(v)
//	}
//
// A violation is reported only if no correct execution explains the history. A request with an
// unknown outcome may take effect at any later time, or never. State from before the history is
// unknown until it is read. Marks say when a fault, the clock, an operator or an unrecorded write
// explains more, and without such a mark the history is taken to be complete.
//
// # Method
//
// The history is split into objects: the state and description of a key in one Region, its policy,
// each tag, alias and grant, and each property that the Regions of a multi-Region key share. Every
// request becomes a step of each object that it shows or changes (the files *steps.go and shared.go).
// The table in operations.go declares what each operation reads, writes and may return.
//
// Each read is first compared with the values that its object may have had in the window of time that
// its consistency level allows (timeline.go, stale.go). That is all that a stale read guarantees, and
// it explains most violations with two requests. Porcupine then searches for a linearization of the
// writes and strong reads (linear.go). Its model of key states (lifecycle.go) includes the steps that
// a key takes in the background, and is independent of the key engine.
//
// A key's deletion date and each Region's copy of its imported material are registers too, which writes
// set but no response shows (deletion.go, imports.go). Their values in a request's window, and bounds on
// Region time (clock.go), decide which background steps are possible or overdue (background.go).
//
// A gateway's recording starts and ends with the stored state of its keys, which counts as reads (stored.go). If
// no work on a key was in progress, its starting state takes the place of its creation (start.go).
//
// The other checks need no search: each response against its request (responses.go), accounts, Regions
// and ciphertexts against each other (isolation.go, decrypts.go), authorization against the registers of
// policies and grants (access.go), rotations (material.go, rotation.go) and convergence (converged.go).
//
// The checker "logged" is apart from all this. It counts each write's executions in its Region's event log, whose
// matching commands a recording has at its end (logged.go, logreads.go).
//
// # Excuses
//
// Some legal responses have a cause that a history does not show. The rule that lets such a response pass
// is an excuse. A request that needs one counts as unjudged, with the reason (see [Coverage]).
//
// Package protocol checks the Regions' logs. This package is deterministic except for the timeouts of
// the search.
package clients
