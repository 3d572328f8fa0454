package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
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
	began    message.Ticks
	timeout  message.Ticks // of the page that was asked for; 0: the slot is free
	deadline message.Ticks
}

func (d download) running() bool { return d.timeout != 0 }

// freeDownload ends the downloads that are overdue or needless. It returns a slot if another may start.
func (f *follower) freeDownload() (free *download) {
	slots, wait := f.downloads.slots[:], false
	for i := range slots {
		d := &slots[i]
		if end := min(d.timeout, d.deadline); d.running() && f.clock.reached(end) && !f.stillArriving(end, directoryPageBytes) {
			f.endDownload(d)
		}
		if d.source.version <= f.dir.Version {
			*d = download{}
		}
		if d.running() {
			wait = wait || !f.clock.reached(d.began+pageTimeout)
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
func (f *follower) startDownload(d *download) bool {
	at := slices.IndexFunc(f.ahead, func(h hint) bool {
		pause, _ := f.downloads.failed.get(h.key)
		return !slices.ContainsFunc(f.downloads.slots[:], func(x download) bool { return x.running() && x.source.key == h.key }) && f.clock.reached(pause.next)
	})
	if at < 0 {
		return false
	}
	limit := 2*second + message.Ticks(len(f.dir.Nodes)/5)
	if f.dir.Version == 0 {
		limit = 120 * second // the size is not known yet
	}
	*d = download{source: f.ahead[at], began: f.clock.now, deadline: f.clock.now + limit}
	f.ahead = slices.Delete(f.ahead, at, at+1)
	f.askPage(d, pageTimeout)
	return true
}

func (f *follower) askPage(d *download, patience message.Ticks) {
	f.downloads.nonce++
	d.nonce, d.timeout = f.downloads.nonce, f.clock.now+patience
	f.clock.reached(d.timeout)
	f.out.reply(d.source.key, control.Packet{Nonce: d.nonce, Body: &control.GetDirectory{Cursor: d.Cursor(f.dir)}})
}

// endDownload frees a slot. Until that is used again, a late page still continues the download.
func (f *follower) endDownload(d *download) {
	failed := &f.downloads.failed
	d.timeout = 0
	if d.source.version <= f.dir.Version {
		failed.delete(d.source.key)
	} else {
		pause, _ := failed.get(d.source.key)
		pause.due(&f.clock, maxSourcePause)
		failed.put(d.source.key, pause)
	}
}

func (f *follower) onDirectoryPage(from auth.PublicKey, nonce uint64, u *directory.Update) (worth bool) {
	slots := f.downloads.slots[:]
	f.clock.soon()
	at := slices.IndexFunc(slots, func(d download) bool { return from == d.source.key && nonce == d.nonce })
	if at < 0 {
		return u.More || f.dir.Apply(u) == nil // late, but it proves itself
	}
	d := &slots[at]
	more, err := d.Take(f.dir, u)
	if more && f.clock.now < d.deadline {
		f.askPage(d, 4*pageTimeout)
	} else {
		f.endDownload(d)
	}
	return err == nil
}
