package gateway

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/layout"
)

// ReadSavedRules returns the fault rules that the cluster's last gateway had, or nil if it has saved none.
func ReadSavedRules(dir layout.Dir) (*rules.Saved, error) {
	text, err := os.ReadFile(dir.SavedRules())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	saved := new(rules.Saved)
	if err == nil {
		err = json.Unmarshal(text, saved)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dir.SavedRules(), err)
	}
	return saved, nil
}

// WriteSavedRules replaces the rules with which the next gateway continues. It does not sync the file, because
// requests wait for it, and rules need not outlast the machine's processes.
func WriteSavedRules(dir layout.Dir, saved rules.Saved) error {
	text, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	temporary := dir.SavedRules() + ".new"
	if err := os.WriteFile(temporary, text, 0o644); err != nil {
		return err
	}
	return os.Rename(temporary, dir.SavedRules())
}

// activateRules continues with the rules of the previous gateway, if there are any, and otherwise with initial.
func (g *Gateway) activateRules(initial []rules.Rule) error {
	if !g.keepRules {
		return g.rules.Start(initial)
	}
	saved, err := ReadSavedRules(g.dir)
	if err != nil { // as after a power loss
		g.log.Warn("the fault rules of the previous gateway are lost", "err", err)
	}
	g.rules.Save = func(saved rules.Saved) {
		if err := WriteSavedRules(g.dir, saved); err != nil {
			g.log.Warn("cannot save the fault rules, so a crash of the gateway would lose them", "err", err)
		}
	}
	if saved == nil {
		return g.rules.Start(initial)
	}
	return g.rules.Resume(initial, *saved, g.resumeOutage)
}
