package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// operatedCluster has an operator, and lets no node rotate its own key.
type operatedCluster struct {
	*cluster
	operator auth.Signer
	ctx      context.Context // ends only if the test hangs
}

func newOperatedCluster(t *testing.T, nodes int) operatedCluster {
	operator := auth.NewSigner(newKey(t))
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	t.Cleanup(cancel)
	return operatedCluster{newCluster(t, nodes, func(g *client.Genesis) {
		g.Operators = []string{operator.Public().String()}
	}), operator, ctx}
}

// changeLast edits the last member of group 0.
func (c operatedCluster) changeLast(app *client.Client, edit func(*placement.Node)) {
	c.t.Helper()
	m := app.ControlPlane().Members()
	last := m.Nodes[3]
	edit(&last)
	noError(c.t, app.ControlPlane().Change(c.ctx, m.Replace(3, last), c.operator, nil))
}

func TestNodeThatHasMissedAChangeConfirmsNothing(t *testing.T) {
	t.Parallel()
	c := newOperatedCluster(t, 4)
	c.start(0, 1, 2)
	c.changeLast(c.app(string(pbft.ClusterKeyspace)), func(n *placement.Node) { n.Zone = "elsewhere" })
	for id := range 3 { // or the read could be answered by members that have not entered the epoch
		pollUntil(t, "the members have saved the epoch", func() bool {
			f, err := openFolder(c.dirs[id])
			return err == nil && len(f.Epochs) > 0
		})
	}
	wantError(t, "confirm", confirm(c.ctx, Options{Dir: c.dirs[3]}, time.Now(), hangTimeout), "has not caught up")
	if files.Exists(c.dirs[3], files.ConfirmedFile) {
		t.Error("the outdated members are recorded as confirmed")
	}
}

// A rotation restarts the node, and the group would lose its quorum.
func TestNoRotationWhileAnotherMemberCannotVote(t *testing.T) {
	t.Parallel()
	c := newOperatedCluster(t, 4)
	c.start(0, 1, 2)
	c.write(c.app("default"), "k", "v")
	c.awaitObstacle("node 3 does not answer")
	disk := &smallDisk{FS: storage.Disk()}
	disk.free.Store(40)
	c.startOn(3, disk)
	c.awaitObstacle("node 3 is not ready")
}

// awaitObstacle waits until node 0 puts off its rotation for a reason.
func (c operatedCluster) awaitObstacle(want string) {
	c.t.Helper()
	pollUntil(c.t, want, func() bool {
		err := othersReady(c.ctx, Options{Dir: c.dirs[0]})
		return err != nil && strings.Contains(err.Error(), want)
	})
}

// A replacement does not wait for the new key. But neither that key nor node 2 ever starts,
// so the next epoch has no quorum with which to record the change, and it stays pending.
func TestKeyThatAnOperatorReplacesNeitherRotatesNorJoins(t *testing.T) {
	t.Parallel()
	c := newOperatedCluster(t, 4)
	c.start(0, 1, 3)
	o := Options{Dir: c.dirs[3], Log: slog.New(slog.DiscardHandler)}
	f, err := openFolder(o.Dir)
	noError(t, err)
	own, err := client.Open(f.clientOptions(f.Key, o))
	noError(t, err)
	defer own.Close()
	pollUntil(t, "the group refuses the rotation", func() bool {
		refusal, _ := errors.AsType[*keyRefusal](f.rotate(c.ctx, own, auth.NewSigner(newKey(t))))
		return refusal != nil && strings.Contains(refusal.reason, "does not let nodes rotate")
	})

	operator, err := admin.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: hangTimeout})
	noError(t, err)
	defer operator.Close()
	next := directory.Identity{Node: placement.Node{Key: auth.NewSigner(newKey(t)).Public(), Address: testport.Address(t)}}
	p := &directory.Proposal{Cluster: c.genesis.ID(), Expires: 1 << 62, Command: &directory.ReplaceNode{ID: 3, With: next}}
	p.Sign(c.operator)
	noError(t, operator.Submit(c.ctx, p))
	pollUntil(t, "the directory shows the change", func() bool {
		dir, err := operator.Latest(c.ctx)
		return err == nil && dir.Groups[0].Resizing()
	})
	c.awaitObstacle("is changing its members")
	pollUntil(t, "the node learns that its key is retired", func() bool { return f.retired(c.ctx, auth.PublicKey{}, o) })
	if err := f.awaitListed(c.ctx, f.Key, o); !errors.Is(err, ErrReplaced) {
		t.Errorf("a join: %v", err)
	}
	ended, cancel := context.WithCancel(c.ctx) // so that the refused request need not time out
	cancel()
	if err := f.renew(ended, newKey(t), o, func(*keyRefusal) {}); !errors.Is(err, ErrReplaced) {
		t.Errorf("a rotation: %v", err)
	}
}
