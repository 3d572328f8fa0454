package sim

import "github.com/tagma-db/tagma/internal/state/storage"

// The ways in which a process ends.

// kill ends the process: with power the disk loses what was not synced, else
// only what was not written. A sync under way came any way far.
func (n *node) kill(power bool) {
	if !n.up {
		return
	}
	random := n.data.Choose
	if n.syncing > 0 && random(2) == 0 {
		if random(2) == 0 {
			n.fs.CutPower(1 + random(8))
		}
		n.disk.write(n.syncing)
		n.fs.CutPower(0)
	}
	n.down(power)
}

// down forgets what only the process knew.
func (n *node) down(power bool) {
	n.die()
	if power {
		loss := n.w.outage.loss
		n.fs = n.fs.Lose(loss)
		if n.rowFS != nil {
			n.rowFS = n.rowFS.Lose(loss)
		}
	}
	if m, ok := n.rows.(*storage.MemRows); ok {
		n.rows = m.Crash(n.data.Choose)
		return
	}
	if n.rows != nil {
		if err := n.rows.Close(); err != nil && !n.dark {
			panic("sim: rows: " + err.Error())
		}
	}
	n.rows = nil
}

// die ends the process; the disk stays as it is.
func (n *node) die() {
	if n.process != nil {
		n.process.Close()
	}
	n.queue = nil
	n.up, n.process, n.host, n.syncing, n.inbox = false, nil, nil, -1, nil
	n.syncID++
	n.boot++
	n.w.disconnect(n)
}

// stop ends the process cleanly.
func (n *node) stop() {
	n.round(n.process.Stop)
	for n.up && (n.want || n.syncing >= 0 || len(n.disk.buffer) > 0) {
		position, err := n.disk.write(len(n.disk.buffer))
		if err != nil {
			n.broke(err)
			return
		}
		n.syncing = -1
		n.syncID++
		n.want = false
		n.seen.durable(position)
		n.round(func() { n.process.Synced(position) })
	}
	if !n.up {
		return
	}
	if _, ok := n.flush(); !ok {
		return
	}
	if err := n.disk.log.Close(true); err != nil {
		n.broke(err)
		return
	}
	n.down(false)
}
