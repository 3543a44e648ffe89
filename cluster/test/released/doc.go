// Package released tests that data stored by each earlier release opens in the current version and
// produces the same API responses. It contains only tests.
//
// testdata has one directory per release:
//
//	cluster.tar.gz   a data directory with one of each kind of stored object
//	us.backup        a backup of its first Region
//	answers.jsonl    requests and that release's responses
//	events.jsonl     the output of `meridian events -o json`
//	run.jsonl        a request history from `meridian record`
//	*.yaml, *.txt    configuration files, as documented for that release
//	scheduled.tar.gz scheduled backups and their key ring directory (6fb8673d only; see scheduled.sh)
//	keyrings.tar.gz  saved key rings, their data directory, and an older copy of it (see keyrings.sh)
//	pending.tar.gz   Regions of three nodes that were killed with work pending (61d121b0 only; see pending.sh)
//
// Where a release's response was wrong, corrections_test.go states the right one and the reason.
//
// programs.sh runs the last release's examples and library tests against the current version.
//
// To add a release, put the configuration files in a new directory and run `make released
// BEFORE=PROGRAM NAME=VERSION` to generate the rest.
package released
