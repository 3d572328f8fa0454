package health

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Exhibit is an item of evidence, with the members to which its seats refer. A witnessed one
// may lack its Item, which replicas do not show to every key.
type Exhibit struct {
	client.Exhibit
	Roster  admin.Roster
	Keepers []int  // IDs of nodes that hold it, besides the seats in Seen
	Doubt   string // why a signed item is no proof

	Conviction *directory.Conviction // that rests on it, or nil
	proof      *directory.LieProof   // of that conviction; nil if Item is
}

// Proven reports whether the item convinces whoever knows the cluster's directory.
func (x *Exhibit) Proven() bool { return x.Conviction != nil || x.Exhibit.Proven() && x.Doubt == "" }

// file returns the exported form of an item that has its content.
func (x *Exhibit) file(cluster PublicRecord) []byte {
	if x.proof != nil {
		return admin.ExportProof(x.proof)
	}
	return cluster.ExportEvidence(x.Roster, x.Item)
}

// Evidence is what the replicas of all groups hold.
type Evidence struct {
	Items           []Exhibit // by group, accused, charge and ID; then those that no replica holds any more
	Asked, Answered int       // replicas
	Withheld        int       // signed items that were listed, and that no replica supplied
}

// GatherEvidence fetches and verifies the evidence of all groups.
func GatherEvidence(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) (all Evidence) {
	kept := make(chan []accusation, 1)
	go func() { kept <- askAccusations(ctx, conn, s, awaitLinks(ctx, conn.Group(0), timeout)) }()
	for _, e := range EachGroup(s.LiveGroups(), func(g *directory.Group) Evidence { return groupEvidence(ctx, conn, g, timeout) }) {
		all = Evidence{append(all.Items, e.Items...), all.Asked + e.Asked, all.Answered + e.Answered, all.Withheld + e.Withheld}
	}
	for _, a := range <-kept {
		for _, x := range a.items {
			all.Items = merge(all.Items, x)
		}
	}
	all.addConvictions(ctx, conn, s, timeout)
	return all
}

func groupEvidence(ctx context.Context, conn *admin.Conn, g *directory.Group, timeout time.Duration) (e Evidence) {
	probing, cancel := sshagent.WithTimeout(ctx, awaitLinks(ctx, conn.Group(g.ID), timeout))
	defer cancel()
	probes := conn.Group(g.ID).Probe(probing)
	for _, p := range probes {
		if e.Asked++; p.Report != nil {
			e.Answered++
		}
	}
	asking, cancel := sshagent.WithTimeout(ctx, timeout)
	defer cancel()
	e.add(conn.Evidence(asking, g, probes))
	return e
}

// add keeps a witnessed item even without its content, which would prove no more than its listing does.
// It also keeps an invalid batch, which replicas show only to the keys that may read all data.
func (e *Evidence) add(exhibits []client.Exhibit, roster admin.Roster) {
	for _, x := range exhibits {
		switch {
		case x.Item == nil && x.Charge == message.ChargeBatch:
			e.Items = append(e.Items, Exhibit{Exhibit: x, Roster: roster, Doubt: notShown})
		case x.Item == nil && x.Charge.Signed():
			e.Withheld++
		default:
			e.Items = append(e.Items, Exhibit{Exhibit: x, Roster: roster})
		}
	}
}

// PublicRecord is what an export needs of a cluster. An [admin.Conn] has it.
type PublicRecord interface {
	Genesis() *client.Genesis
	SaveHistory(dir string) error
	ExportEvidence(admin.Roster, *message.Evidence) []byte
}

// Save writes one item to a file.
func (x *Exhibit) Save(ctx context.Context, cluster PublicRecord, path string) error {
	if x.Item == nil && x.Charge.Signed() {
		return advice.Refuse("give --dir the directory of an operator, and check that group 0 has a quorum", "no node shows this item to this key")
	}
	if x.Item == nil {
		return advice.Refuse("give --dir the directory of an operator, or of a client with the backup right", "no replica shows this witnessed item to this key")
	}
	outcome.Watch(ctx, path)
	return files.WriteOutput(path, x.file(cluster))
}

// SaveEvidence creates dir with one file for each item, and the public files that verify them:
// the genesis, and the cluster's history up to now. It returns the items' paths.
//
// The files are written into a hidden directory beside dir, which gets its name only when it is
// complete. So a failed export cannot be mistaken for all the evidence, and can be repeated.
func SaveEvidence(ctx context.Context, cluster PublicRecord, items []Exhibit, dir string) (paths []string, err error) {
	dir = filepath.Clean(dir)
	taken := outcome.Taken(dir, advice.Refuse("name a new directory, so that earlier evidence keeps the files that verify it", "%s already exists", dir))
	if _, err := os.Lstat(dir); err == nil {
		return nil, taken
	}
	work, err := asowner.MkdirTemp(filepath.Dir(dir), ".tagma-export-")
	if err != nil {
		return nil, advice.Refuse("name a new directory inside one that exists, and that you may write to", "cannot create %s: %w", dir, err)
	}
	defer func() { _ = asowner.RemoveAll(work) }() // what remains is hidden, and hinders no later export
	// Only what root moves out of a temporary directory passes to the owner of its new place.
	staged := filepath.Join(work, "evidence")
	var names []string
	if err = asowner.Mkdir(staged, 0o700); err == nil {
		names, err = writeEvidence(ctx, cluster, items, staged)
	}
	if err == nil {
		err = asowner.Rename(staged, dir)
	}
	if err != nil {
		if errors.Is(err, fs.ErrExist) {
			return nil, taken
		}
		return nil, advice.Refuse("repeat the command with a directory on a disk that works and has free space", "%s was not created: %w", dir, err)
	}
	for _, name := range names {
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths, storage.SyncDir(storage.Disk(), filepath.Dir(dir))
}

// writeEvidence fills dir, and returns the names of the items' files.
func writeEvidence(ctx context.Context, cluster PublicRecord, items []Exhibit, dir string) (names []string, err error) {
	if err := files.ReplaceFile(filepath.Join(dir, files.GenesisFile), cluster.Genesis().Encode(), 0o644); err != nil {
		return nil, err
	}
	if err := cluster.SaveHistory(dir); err != nil {
		return nil, err
	}
	for _, x := range items {
		name := fmt.Sprintf("node-%d-%x.evidence", x.Roster.Node(x.Culprit), x.ID[:8])
		if x.Conviction != nil && x.Conviction.Node == directory.FormerNode {
			name = fmt.Sprintf("former-node-%x.evidence", x.ID[:8])
		}
		if x.Doubt != "" {
			name += ".unproven"
		}
		if err := files.ReplaceFile(filepath.Join(dir, name), x.file(cluster), 0o644); err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil { // an interruption may also have cut the list of items short
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}
