package backup

import (
	"context"
	"encoding/hex"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	proofs "github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// Open yields the state in a backup, or in the newest of a series.
//
// Keys that were retired before the anchor cannot forge a backup that was taken after it: group 0's signers
// descend from the anchor's members, and its directory names the members of the other groups.
func (r Reader) Open(ctx context.Context, dir string) workcopy.Source {
	anchor := r.Anchor
	return func(work string) (*workcopy.State, error) {
		s, err := r.load(ctx, dir, work)
		if ctx.Err() != nil { // whatever has failed then is no fault of the backup
			return nil, series.Interrupted(ctx, dir)
		}
		if err != nil || anchor == nil {
			return s, err
		}
		if _, err := client.DecodeTrustAnchor(anchor.Encode()); err != nil {
			return nil, err
		}
		cluster, _ := hex.DecodeString(anchor.Cluster) // both have just been checked
		members, _ := hex.DecodeString(anchor.Members)
		if [32]byte(cluster) != s.Genesis.ID() {
			return nil, advice.Refuse("use a backup and an anchor of one cluster", "%s is of cluster %s, and the trust anchor is of another", dir, s.Genesis.ID())
		}
		genesis, err := files.FirstDirectory(s.Genesis, nil)
		if err != nil {
			return nil, err
		}
		trusted := proofs.Anchor{Version: anchor.DirectoryVersion, Epoch: anchor.Epoch, Members: [32]byte(members)}
		if err := trusted.Admits(genesis, s.Signers, s.Directory.Version); err != nil {
			return nil, advice.Refuse("use a backup that was taken after the anchor was written", "%s: %w", dir, err)
		}
		return s, nil
	}
}
