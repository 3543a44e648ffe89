// Package datadir creates, moves aside and erases the directories of a cluster and its nodes.
//
// New directories are built under a temporary name and renamed into place, so that a crash never
// leaves a partly written cluster or node in use. Key rings are overwritten before they are
// unlinked. Package layout defines the paths and file formats.
package datadir
