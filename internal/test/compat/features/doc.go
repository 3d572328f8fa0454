// Package features lists the features that golden files must pin, from the source of package protocol.
// Package governed requires a workload for each, and sim/mutants turns each off. Only tests may import it.
package features
