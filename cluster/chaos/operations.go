package chaos

import "slices"

// Operations returns the names of the KMS operations in the workload, in alphabetical order.
func Operations() []string {
	var names []string
	for _, w := range mix() {
		names = append(names, w.op)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// only limits the script to the given operations, unless there are none.
func (script *Script) only(operations []string) *Script {
	if len(operations) == 0 {
		return script
	}
	script.setMix(slices.DeleteFunc(script.mix, func(w weighted) bool { return !slices.Contains(operations, w.op) }))
	return script
}
