// Package procstat reads the resource use of local processes, for benchmarks. It supports only
// Linux and is empty on other systems.
package procstat
