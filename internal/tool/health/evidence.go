package health

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Exhibit is an item of evidence, with the members to which its seats refer.
type Exhibit struct {
	client.Exhibit
	Roster admin.Roster
}

// Evidence is what the replicas of all groups hold.
type Evidence struct {
	Items           []Exhibit // by group, accused, charge and ID
	Asked, Answered int       // replicas
	Withheld        int       // items that were listed, and that no replica supplied
}

// GatherEvidence fetches and verifies the evidence of all groups.
func GatherEvidence(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) (all Evidence) {
	for _, e := range EachGroup(s.LiveGroups(), func(g *directory.Group) Evidence { return groupEvidence(ctx, conn, g, timeout) }) {
		all = Evidence{append(all.Items, e.Items...), all.Asked + e.Asked, all.Answered + e.Answered, all.Withheld + e.Withheld}
	}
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
	exhibits, roster := conn.Evidence(asking, g, probes)
	for _, x := range exhibits {
		if x.Item == nil {
			e.Withheld++
		} else {
			e.Items = append(e.Items, Exhibit{x, roster})
		}
	}
	return e
}

// SaveEvidence creates dir, and writes into it one file for each item, and the public files
// that verify them: the genesis, and the cluster's history up to now. It returns the items' paths.
// Each item is written after what verifies it, so it can be used even if a later one fails.
func SaveEvidence(conn *admin.Conn, items []Exhibit, dir string) (paths []string, err error) {
	if err := asowner.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return nil, advice.Refuse("name a new directory, so that earlier evidence keeps the files that verify it", "%w", err)
	} else if err != nil {
		return nil, err
	}
	if err := files.ReplaceFile(filepath.Join(dir, files.GenesisFile), conn.Genesis().Encode(), 0o644); err != nil {
		return nil, err
	}
	if err := conn.SaveHistory(dir); err != nil {
		return nil, err
	}
	for _, x := range items {
		path := filepath.Join(dir, fmt.Sprintf("node-%d-%x.evidence", x.Roster.Node(x.Culprit), x.ID[:8]))
		if err := files.ReplaceFile(path, conn.ExportEvidence(x.Roster, x.Item), 0o644); err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}
