package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
)

const (
	pageTimeout        = second / 2
	directoryPageBytes = 512 << 10 // roughly
	maxSourcePause     = 5 * second
)

// downloads fetches the directory from nodes that have announced a newer one. Rows are
// verified only after the last page, so a liar can prolong a download until its deadline.
// A second one therefore starts beside any that is slow.
type downloads struct {
	slots  [2]download
	nonce  uint64                          // of the last request
	failed recent[auth.PublicKey, backoff] // sources that have not delivered what they announced
}

type download struct {
	directory.Download
	source   hint
	nonce    uint64
	began    pbft.Ticks
	timeout  pbft.Ticks // of the page that was asked for; 0: the slot is free
	deadline pbft.Ticks
}

func (d download) running() bool { return d.timeout != 0 }

// cautious is false under protocol 2, whose nodes run one download at a time and never pause.
func (n *Node) cautious() bool { return protocol.Has(n.dir.Protocol(), protocol.TreeSpreading) }

// freeDownload ends the downloads that are overdue or needless. It returns a slot if another may start.
func (n *Node) freeDownload() (free *download) {
	slots, wait := n.follower.downloads.slots[:], false
	for i := range slots {
		d := &slots[i]
		if end := min(d.timeout, d.deadline); d.running() && n.clock.reached(end) && !n.stillArriving(end, directoryPageBytes) {
			n.endDownload(d)
		}
		if n.cautious() && d.source.version <= n.dir.Version {
			*d = download{}
		}
		if d.running() {
			wait = wait || !n.cautious() || !n.clock.reached(d.began+pageTimeout)
		} else if free == nil {
			free = d
		}
	}
	if wait {
		return nil
	}
	return free
}

// startDownload takes up the oldest hint whose sender is neither in use nor paused, if there is one.
func (n *Node) startDownload(d *download) bool {
	f := &n.follower
	at := slices.IndexFunc(f.ahead, func(h hint) bool {
		pause, _ := f.downloads.failed.get(h.key)
		return !slices.ContainsFunc(f.downloads.slots[:], func(x download) bool { return x.running() && x.source.key == h.key }) && n.clock.reached(pause.next)
	})
	if at < 0 {
		return false
	}
	limit := 2*second + pbft.Ticks(len(n.dir.Nodes)/5)
	if n.dir.Version == 0 {
		limit = 120 * second // the size is not known yet
	}
	*d = download{source: f.ahead[at], began: n.clock.now, deadline: n.clock.now + limit}
	f.ahead = slices.Delete(f.ahead, at, at+1)
	n.askPage(d, pageTimeout)
	return true
}

func (n *Node) askPage(d *download, patience pbft.Ticks) {
	n.follower.downloads.nonce++
	d.nonce, d.timeout = n.follower.downloads.nonce, n.clock.now+patience
	n.clock.reached(d.timeout)
	n.reply(d.source.key, control.Packet{Nonce: d.nonce, Body: &control.GetDirectory{Cursor: d.Cursor(n.dir)}})
}

// endDownload frees a slot. Until that is used again, a late page still continues the download.
func (n *Node) endDownload(d *download) {
	failed := &n.follower.downloads.failed
	d.timeout = 0
	if d.source.version <= n.dir.Version {
		failed.delete(d.source.key)
	} else if n.cautious() {
		pause, _ := failed.get(d.source.key)
		pause.due(&n.clock, maxSourcePause)
		failed.put(d.source.key, pause)
	}
}

func (n *Node) onDirectoryPage(from auth.PublicKey, nonce uint64, u *directory.Update) (worth bool) {
	slots := n.follower.downloads.slots[:]
	n.clock.soon()
	at := slices.IndexFunc(slots, func(d download) bool { return from == d.source.key && nonce == d.nonce })
	if at < 0 {
		return u.More || n.dir.Apply(u) == nil // late, but it proves itself
	}
	d := &slots[at]
	more, err := d.Take(n.dir, u)
	if more && n.clock.now < d.deadline {
		n.askPage(d, 4*pageTimeout)
	} else {
		n.endDownload(d)
	}
	return err == nil
}
