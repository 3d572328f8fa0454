package restore

import (
	"context"
	"errors"
	"os"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/remote"
)

// CountSaved returns the number of keys in keyspaces of a backup, as a restore of them reads them.
func CountSaved(dir, work string, names ...string) (counts []int64, err error) {
	s, err := backup.Open(context.Background(), nil, dir)(work)
	if err != nil {
		return nil, err
	}
	saved := &savedKeyspaces{state: s}
	defer func() { err = errors.Join(err, saved.close()) }()
	for _, name := range names {
		rows, _, err := saved.rows(name)
		if err != nil {
			return nil, err
		}
		raw, _, _ := kv.Machine{}.Read(rows, machine.Call{Keyspace: []byte(name), Op: kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true}.Encode()})
		r, err := kv.DecodeResult(raw)
		if err != nil {
			return nil, err
		} else if r.Code != kv.CodeOK {
			return nil, r.Code
		}
		counts = append(counts, r.Reply.(kv.RangeReply).Count)
	}
	return counts, nil
}

// BeginWithLogins leaves the restore of a keyspace unfinished, with the plan of release ac287e0: all saved rows.
func BeginWithLogins(ctx context.Context, o client.Options, dir, work, name string) (err error) {
	s, err := backup.Open(ctx, nil, dir)(work)
	if err != nil {
		return err
	}
	x := &keyspaceRestore{wasEmpty: true, command: &directory.RestoreKeyspaces{Source: []byte(name), Target: []byte(name), Cluster: s.Genesis.ID()}}
	if x.cluster, err = remote.Dial(o); err != nil {
		return err
	}
	defer x.cluster.Conn.Close()
	if x.plan.spool, err = os.CreateTemp(work, ""); err != nil {
		return err
	}
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	x.upload = &upload{cluster: x.cluster, plan: &x.plan, progress: func(_, _ int64) { interrupt() }}
	p := &preparation{keyspaceRestore: x, saved: savedKeyspaces{state: s}}
	defer func() { err = errors.Join(err, p.saved.close(), x.plan.spool.Close()) }()
	if err := p.makePlan(ctx, nil); err != nil {
		return err
	}
	d := &deleteFirstDriver{keyspaceRestore: x}
	id, err := d.approve(ctx, x.upload.directory)
	if err == nil && d.replaceTarget(ctx, id) == nil {
		err = errors.New("the restore has finished")
	}
	return err
}
