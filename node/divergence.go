package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"sync"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/recovery"
)

// Difference is the first row in which two nodes' states of a group differ. The fields are:
//
//	Group    uint64
//	Slot     message.Seq   // after which the states were compared
//	Keyspace string     // empty if the state lacks its name
//	Hash     [32]byte   // SHA-256 of that name
//	Key      []byte     // as the machine knows it; nil if only a row of the clients' sessions differs
//	Name     string     // what the row holds, if the machine is the key-value store
//	Values   [2][]byte  // on the first and on the second node; nil where the row is missing
type Difference = recovery.Difference

// Compare finds the first row in which two stopped nodes differ, for each group of which both are members, as
// `tagma recover quorum --compare` does. It also returns the IDs of those groups, and changes nothing in the directories.
//
// A node that has stopped cleanly has its state on disk. After a crash, m executes the slots above
// its last stable checkpoint again, which need not give the values that the node had. A nil m is the key-value machine.
func Compare(ctx context.Context, m machine.Machine, first, second string) (differences []Difference, groups []uint64, err error) {
	return recovery.Compare(ctx, m, [2]string{first, second})
}

// logDivergence logs each change in what the replica knows about states that differ.
func (r *replica) logDivergence() {
	if r.host == nil {
		return
	}
	if seq := r.host.Plane().Disputed(); seq > r.disputed {
		r.disputed = seq
		r.log.Error("f+1 replicas have signed another state than the quorum, so "+control.RollbackLoses+"; see `tagma status`", "slot", uint64(seq))
	}
	d, before := r.host.Plane().Divergence(), r.divergence
	if r.divergence = d; d == before {
		return
	}
	if d.Seq == 0 && before.NoQuorum {
		r.log.Warn("a quorum has signed the same state again, and the group serves; " + control.RollbackLoses)
		return
	} else if d.Seq == 0 {
		r.log.Info("a quorum has signed the same state again; the replica serves")
		return
	}
	problem := "this replica does not serve, because " + control.Outvoted
	if d.NoQuorum {
		problem = "the group does not serve, because " + control.StatesDiffer + " and no quorum can sign one"
	}
	r.log.Error(problem+": "+control.DivergenceCauses+"; see `tagma status`",
		"slot", uint64(d.Seq), "root", hex.EncodeToString(d.Root[:4]), "build", r.node.versions.build)
}

// buildOf names the program that runs a machine: the release of Tagma in it, and that program's commit.
//
// Equal names let group 0 take the seat of a node that has diverged, so different programs must not share one. A custom
// machine's code is not part of the release. Unless a commit identifies it, the name includes a digest of the executable.
func buildOf(m machine.Machine) string {
	build := release.Running()
	if _, stock := m.(kv.Machine); !stock && (build.Commit == "" || build.Modified) {
		build.Executable = executableDigest()
	}
	return build.String()
}

// executableDigest is the SHA-256 of the running program in hexadecimal, or "" if that cannot be read.
var executableDigest = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	file, err := asowner.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }() // it was only read
	digest := sha256.New()
	if _, err := io.Copy(digest, file); err != nil {
		return ""
	}
	return hex.EncodeToString(digest.Sum(nil))
})
