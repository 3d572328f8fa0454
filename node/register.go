package node

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	askNodes = 16 // at a time, besides the members of group 0
	askEvery = 200 * time.Millisecond
	askRound = 5 * time.Second // after which other nodes are tried
)

// awaitListed fetches the directory until it lists a key, and saves it. Nodes refuse the
// connection until then.
func (f *folder) awaitListed(ctx context.Context, key ed25519.PrivateKey, o Options) error {
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return err
	}
	public := auth.NewSigner(key).Public()
	for f.Directory.Key(public).Role != directory.NodeKey {
		if ctx.Err() != nil {
			return advice.Refuse("register it with `tagma node add` or `tagma node replace`, and see `tagma status`",
				"no reachable node lists the key %.16s: %w", public, ctx.Err())
		}
		f.fetchDirectory(ctx, identity, o)
	}
	if f.Directory.Key(public).Retired {
		return fmt.Errorf("%s: %w", f.Path, f.whyRetired())
	}
	if err := f.checkFetched(ctx, key, o); err != nil {
		return err
	}
	return files.WriteDirectory(f.Path, f.Directory.Export())
}

// fetchDirectory asks some known addresses for a newer directory, for one round. Whoever
// answers there need not have a known key, because the directory is certified.
func (f *folder) fetchDirectory(ctx context.Context, identity *transport.Identity, o Options) {
	dir, inbox, downloads := f.Directory, transport.NewInbox(0), map[*transport.Link]*directory.Download{}
	defer inbox.Close()
	for _, address := range f.someAddresses(o) {
		link := transport.Dial(transport.DialOptions{Address: address, AnyKey: true, Identity: identity, Inbox: inbox})
		defer link.Close()
		downloads[link] = &directory.Download{}
	}
	cluster, ticker, over := dir.Epoch.Config.Cluster, time.NewTicker(askEvery), time.NewTimer(askRound)
	defer ticker.Stop()
	ask := func(l *transport.Link) {
		l.Send(control.Packet{Body: &control.GetDirectory{Cursor: downloads[l].Cursor(dir)}}.Frame(cluster).Raw())
	}
	paging, pause := map[*transport.Link]bool{}, askEvery
	for before := dir.Version; dir.Version == before; {
		select {
		case <-ctx.Done():
			return
		case <-over.C:
			return
		case <-ticker.C:
			if len(paging) > 0 { // a node has answered without news
				pause = flow.Backoff(pause, askEvery, askRound/4)
				ticker.Reset(pause)
			}
			for l := range downloads {
				if !paging[l] {
					ask(l)
				}
			}
		case <-inbox.Ready():
			for _, r := range inbox.Drain(nil, askNodes) {
				if page := directoryPage(cluster, r.Frame); page != nil {
					if paging[r.From], _ = downloads[r.From].Take(dir, page); paging[r.From] { // a false page only starts it again
						over.Reset(askRound)
						ask(r.From)
					}
				}
			}
		}
	}
}

func directoryPage(cluster wire.Digest, raw []byte) *directory.Update {
	f, err := wire.Decode(raw)
	if err != nil {
		return nil
	}
	p, err := control.Decode(cluster, f)
	if page, ok := p.Body.(*control.DirectoryPage); ok && err == nil {
		return &page.Update
	}
	return nil
}

func (f *folder) someAddresses(o Options) (addresses []string) {
	dir := f.Directory
	for _, member := range dir.Epoch.Members.Nodes {
		if node := dir.NodeOf(member.Key); node == nil || o.Addresses[node.ID] == "" {
			addresses = append(addresses, member.Address)
		}
	}
	for _, id := range rand.Perm(len(dir.Nodes))[:min(askNodes, len(dir.Nodes))] {
		if dir.Nodes[id].State != directory.Removed {
			addresses = append(addresses, cmp.Or(o.Addresses[id], dir.Nodes[id].Address))
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// rotate asks the cluster once to put the key next in the place of this node's.
func (f *folder) rotate(ctx context.Context, c *client.Client, next auth.Signer) error {
	old := auth.NewSigner(f.Key)
	raw, err := c.Do(ctx, control.EncodeOp(0, &control.Renew{Renewal: directory.NewRenewal(c.Config().Cluster, old, next)}))
	var result control.Result
	if err == nil {
		err = codec.Decode(raw, &result)
	}
	if err == nil && result.Refusal != "" {
		err = &keyRefusal{result.Refusal}
	}
	return err
}

// retired asks whether the directory has retired this node's key in favour of another than next.
func (f *folder) retired(ctx context.Context, next auth.PublicKey, o Options) bool {
	identity, err := transport.NewIdentity(f.Key)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	f.fetchDirectory(ctx, identity, o)
	return f.Directory.Key(identity.Key()).Retired && f.Directory.NodeOf(next) == nil
}

// logStop says why a node ends. A key rotation and a removal are planned, so they are no errors.
func (f *folder) logStop(log *slog.Logger, err error) {
	switch n := f.ownRecord(); {
	case errors.Is(err, ErrRenewed):
	case errors.Is(err, ErrReplaced) && n != nil && n.State == directory.Removed:
		log.Info("stopped", "error", err)
	default:
		log.Error("stopped", "error", err)
	}
}

// ownRecord returns what the directory says of this node, or nil.
func (f *folder) ownRecord() *directory.Node {
	return cmp.Or(f.Directory.NodeOf(auth.NewSigner(f.Key).Public()), f.Directory.Node(f.ID)) // an outdated copy may not list the key
}

// whyRetired returns ErrReplaced, with another next step if the node is still registered. Nobody may
// have its present key: a directory that is rolled back to before a key rotation has lost it.
func (f *folder) whyRetired() error {
	n := f.ownRecord()
	switch {
	case n == nil || n.State == directory.Removed:
		return ErrReplaced
	case f.Directory.Convicted(n.ID):
		return advice.Wrap(ErrReplaced, fmt.Sprintf("leave it off, and keep this directory; an operator must remove, replace or pardon node %d, as docs/operating/evidence.md describes", n.ID),
			"this node is no longer a member, because it is convicted of lying")
	case n.Destroyed():
		return advice.Wrap(ErrReplaced, fmt.Sprintf("unless that is done, give it a new key with `tagma node replace %d`", n.ID),
			"this node is no longer a member, because a recovery has declared its key destroyed")
	}
	return advice.Wrap(ErrReplaced, fmt.Sprintf("use the directory that has the new key, or run `tagma node replace %d` if that is lost; "+
		"keep this directory until `tagma status` shows all nodes as ok", n.ID), "this node is no longer a member, because node %d has a newer key", n.ID)
}
