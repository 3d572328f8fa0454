// Package governed holds the fixed workloads of clusters that have a directory, which is from
// protocol version 2 on. Only tests may import it.
//
// A workload gives each group its batches, and itself carries the facts and notices between the
// groups. So no root depends on when a node would have sent them.
//
// scripts/golden.sh compiles this package against the source of each release, without the files whose
// names begin with a later version, such as v4. The others use only names that the release has.
package governed
