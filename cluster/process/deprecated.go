package process

import (
	"context"
	"io"

	"github.com/meridian-kms/meridian/region/layout"
)

// Look is the former name of [Inspect].
//
// Deprecated: Use [Inspect].
func Look(pid int) (Info, bool) {
	return Inspect(pid)
}

// Sighting is the former name of [Info].
//
// Deprecated: Use [Info].
type Sighting = Info

// Living is the former name of [CountAlive].
//
// Deprecated: Use [CountAlive].
func Living(d layout.Dir) int {
	return CountAlive(d)
}

// Left is the former name of [ChildRoles].
//
// Deprecated: Use [ChildRoles].
func Left(d layout.Dir) []Role {
	return ChildRoles(d)
}

// Known is the former name of [CheckFormat].
//
// Deprecated: Use [CheckFormat].
func Known(d layout.Dir) error {
	return CheckFormat(d)
}

// DefaultFolder is the former name of [DefaultDataDir].
//
// Deprecated: Use [DefaultDataDir].
const DefaultFolder = DefaultDataDir

// NoteEnd is the former name of [Role.RecordExit].
//
// Deprecated: Use [Role.RecordExit].
func (r Role) NoteEnd(pid int, code int) error {
	return r.RecordExit(pid, code)
}

// WhileThere is the former name of [Role.WatchDir].
//
// Deprecated: Use [Role.WatchDir].
func (r Role) WhileThere(ctx context.Context) (context.Context, context.CancelFunc) {
	return r.WatchDir(ctx)
}

// Lives is the former name of [Role.Alive].
//
// Deprecated: Use [Role.Alive].
func (r Role) Lives() bool {
	return r.Alive()
}

// Runs is the former name of [Role.Running].
//
// Deprecated: Use [Role.Running].
func (r Role) Runs() bool {
	return r.Running()
}

// KeepLog is the former name of [Role.TeeLog].
//
// Deprecated: Use [Role.TeeLog].
func (r Role) KeepLog(out io.Writer) (io.Writer, func(), error) {
	return r.TeeLog(out)
}

// Become is the former name of [Role.Exec].
//
// Deprecated: Use [Role.Exec].
func (r Role) Become(p Program) error {
	return r.Exec(p)
}

// LastWords is the former name of [Role.LogTail].
//
// Deprecated: Use [Role.LogTail].
func (r Role) LastWords() string {
	return r.LogTail()
}
