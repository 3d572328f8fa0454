package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// failurePause is how long a donor repeats why it has failed, before a question starts another.
const failurePause = 10 * time.Second

// donorMemory is small, because a node may be the donor of all its groups at once.
var donorMemory = storage.PebbleOptions{MemTableBytes: 4 << 20, CacheBytes: 8 << 20}

// donation is a survivor's task: it serves a working copy of its condemned replica, so
// that the replica itself stays as it is.
type donation struct {
	agent *Agent
	old   *directory.Group
	store *workcopy.Store

	remnants []*workcopy.Remnant // if the store is damaged; the first is served
}

func (d *donation) release() {
	d.store.Release()
	for _, r := range d.remnants {
		r.Close()
	}
}

func (d *donation) run(ctx context.Context, t *task) {
	a := d.agent
	d.store = &workcopy.Store{Origin: datadir.GroupDir(a.o.Dir, d.old.ID), Dir: filepath.Join(a.dir(d.old.ID), "offered"), Genesis: a.o.Genesis, Group: d.old, Memory: &donorMemory}
	defer d.release()
	var donor *salvage.Donor
	var err error
	preparing, prepared := context.WithCancel(context.Background())
	go func() {
		defer prepared()
		select {
		case a.preparing <- struct{}{}:
			err = contained(func() (err error) { donor, err = d.prepare(); return err })
			<-a.preparing
		case <-ctx.Done():
			err = ctx.Err()
		}
	}()
	d.answer(preparing, t, func(control.Packet) control.Message { return &control.Export{} })
	if err == nil {
		d.answer(ctx, t, donor.Answer)
	} else if ctx.Err() == nil {
		d.release()
		err = errors.Join(err, asowner.RemoveAll(d.store.Dir)) // half a copy may have filled the disk
		a.o.Log.Error("cannot hand over a condemned group; retrying", "group", d.old.ID, "error", err)
		failing, cancel := context.WithTimeout(ctx, failurePause)
		defer cancel()
		d.answer(failing, t, func(control.Packet) control.Message { return &control.Export{Problem: control.Problem(err)} })
	}
}

// answer answers the task's packets until ctx ends.
func (d *donation) answer(ctx context.Context, t *task, with func(control.Packet) control.Message) {
	for {
		select {
		case <-ctx.Done():
			return
		case x := <-t.receive():
			if x.packet.Body = with(x.packet); x.packet.Body != nil {
				t.outbox.add(x.member, x.packet)
			}
		}
	}
}

// donorHeadroom is what the working copy must leave free, in bytes: a node stops when its disk runs out.
const donorHeadroom = 128 << 20

// checkSpace refuses copies of stores that would take the space of the node's other groups.
func (d *donation) checkSpace(stores ...string) error {
	need := uint64(donorHeadroom)
	for _, dir := range stores {
		entries, _ := os.ReadDir(dir) // the copy reports what matters
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				need += uint64(info.Size())
			}
		}
	}
	usage, err := d.agent.o.FS.GetDiskUsage(d.agent.o.Dir)
	if err != nil || usage.TotalBytes == 0 || usage.AvailBytes >= need { // some file systems report no size
		return err
	}
	return fmt.Errorf("it needs %d MiB of free disk space for a copy of the group, and has %d MiB", need>>20+1, usage.AvailBytes>>20)
}

// prepare offers no complete state if the rows are corrupt or lag behind the log. Any other failure
// may pass, and must not make the operators give up data.
func (d *donation) prepare() (*salvage.Donor, error) {
	x := d.store
	export, _, err := datadir.ReadFence(filepath.Join(x.Origin, datadir.FenceFile), d.old)
	if err != nil {
		return nil, err
	}
	offer := salvage.Offer{Export: *export}
	if next, _, err := datadir.ReadFence(filepath.Join(x.Origin, datadir.NextFenceFile), d.old); err == nil {
		offer.NextFence = []directory.Signature{next.Fence}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	x.Check = &datadir.MachineCheck{Machine: d.agent.o.Machine}
	if err := asowner.RemoveAll(x.Dir); err != nil {
		return nil, err
	}
	if err := d.checkSpace(filepath.Join(x.Origin, datadir.RowsDir)); err != nil {
		return nil, err
	}
	if err = x.CopyRows(); err == nil {
		err = x.OpenOrReset()
	}
	if err != nil {
		return nil, err
	}
	damaged := x.DamagedOrigins()
	offer.Closings.List = host.KnownClosings(x.Options.Config, x.Rows, export.Records)
	logs := salvage.Read(x.FirstEpoch(), d.old, []salvage.Log{offer.Log()}, auth.Ed25519{})
	err = contained(func() error { _, err := x.Reach(logs, export.Records, true); return err })
	switch {
	case err == nil:
		return salvage.NewDonor(offer, x.Remains)
	case unsound(err) && len(damaged) > 0:
		return d.offerRemnant(offer, damaged)
	case unsound(err):
		d.agent.o.Log.Info("handing over the log of a condemned group without a state", "group", d.old.ID, "cause", err)
		return salvage.NewDonor(offer, nil)
	}
	return nil, err
}

// offerRemnant offers the readable part of the newest of the survivor's damaged stores.
func (d *donation) offerRemnant(offer salvage.Offer, damaged []string) (_ *salvage.Donor, err error) {
	d.agent.o.Log.Warn("handing over the readable part of a condemned group's damaged store", "group", d.old.ID)
	first, err := d.store.HostOptions()
	if err != nil {
		return nil, err
	}
	if err := d.checkSpace(append(damaged, damaged[0])...); err != nil { // each is copied before it is salvaged
		return nil, err
	}
	if d.remnants, err = d.store.OpenRemnants(damaged); err != nil {
		return nil, err
	}
	rows := d.remnants[0].Rows
	if known := host.KnownClosings(first.Config, rows, offer.Records); len(known) > len(offer.Closings.List) {
		offer.Closings.List = known
	}
	return salvage.NewDamagedDonor(offer, host.OpenFragments(rows, d.old.ID))
}
