package clusterflags

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/region/layout"
)

// rulesFile is the file of --rules. The zero value means that the flag is not set.
type rulesFile struct {
	path string
	text []byte
	list []rules.Rule
}

func (f *rulesFile) load() (err error) {
	if f.path == "" {
		return nil
	}
	if f.text, err = textfile.ReadFile(os.Open, f.path, rules.MaxFileBytes); err != nil {
		return fmt.Errorf("%w: --rules: %w", operate.ErrUsage, err)
	}
	if f.list, err = rules.ParseFile(f.text); err != nil {
		return fmt.Errorf("%w: --rules %s: %w", operate.ErrUsage, f.path, err)
	}
	return nil
}

// check returns the first error that valid reports for a rule.
func (f *rulesFile) check(valid func(*rules.Rule) error) error {
	for i := range f.list {
		if err := valid(&f.list[i]); err != nil {
			return fmt.Errorf("--rules %s: rule %d: %w", f.path, i+1, err)
		}
	}
	return nil
}

// checkPlan rejects rules that the planned cluster cannot apply, or that its running gateway would not read.
func (f *rulesFile) checkPlan(planned *operate.Cluster) error {
	if err := f.check(func(r *rules.Rule) error { return r.CheckEffect(planned.File) }); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if f.path == "" || !gatewayRuns(planned) {
		return nil
	}
	stored, _ := textfile.ReadFile(os.Open, planned.Dir.StartRules(), rules.MaxFileBytes) // missing without --rules
	if !bytes.Equal(stored, f.text) {
		return fmt.Errorf("%w: the cluster is running with different rules at start: "+
			"use `meridian rule add`, or stop it with `meridian down` to change them", operate.ErrUsage)
	}
	return nil
}

// store puts the file where the gateway reads it when it starts. Without the flag, it removes the
// file of an earlier start, so that nobody is surprised by old faults.
func (f *rulesFile) store(c *operate.Cluster) error {
	if gatewayRuns(c) {
		return nil
	}
	path := c.Dir.StartRules()
	// While nodes run, only the gateway has crashed. Its rules then continue, unless this start brings others.
	stored, _ := textfile.ReadFile(os.Open, path, rules.MaxFileBytes) // missing without --rules
	nodeRuns := slices.ContainsFunc(process.ChildRoles(c.Dir), process.Role.Alive)
	if !nodeRuns || (f.path != "" && !bytes.Equal(stored, f.text)) {
		if err := c.ForgetRules(); err != nil {
			return err
		}
	}

	if f.path != "" {
		return layout.WriteText(path, f.text, 0o644)
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func gatewayRuns(c *operate.Cluster) bool {
	_, running := process.Gateway(c.Dir).Find()
	return running
}
