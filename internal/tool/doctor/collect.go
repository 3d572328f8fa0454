package doctor

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// maxKeyspaces is how many of the largest keyspaces have their history checked.
const maxKeyspaces = 256

// Facts is what Diagnose judges. It holds no stored value, and after Status.HideKeys no stored key.
type Facts struct {
	Time         time.Time           `json:"time"`
	Demo         bool                `json:"demo"`
	Renewal      bool                `json:"renewal"` // nodes may rotate their keys
	Rebalance    bool                `json:"rebalance"`
	Status       health.Report       `json:"status"`
	Vitals       health.VitalsByNode `json:"vitals"`
	Histories    []History           `json:"histories"`
	AllKeyspaces bool                `json:"all_keyspaces"` // none is missing from Histories
	NoClientKey  bool                `json:"no_client_key"`
	AgreedTimes  []health.AgreedTime `json:"agreed_times"`
	TimesRead    time.Time           `json:"times_read"` // local time after reading AgreedTimes

	RecordsBackups bool      `json:"records_backups"` // always true
	LastBackup     time.Time `json:"last_backup,omitzero"`
	DamagedFiles   int       `json:"damaged_backup_files,omitempty"`
	AllRestores    bool      `json:"all_restores"` // none is missing from Status

	KeepsLiars bool `json:"keeps_liars"` // the setting remove-liars is off

	PendingMachine int `json:"pending_machine,omitempty"` // the machine version of an upgrade that is under way

	Quotas        []Quota `json:"quotas,omitempty"`
	KeyspaceQuota int64   `json:"keyspace_quota_bytes,omitempty"`

	Security Security `json:"security"`

	Locks []GroupLocks `json:"locks"`

	Aliases []Alias `json:"aliases,omitempty"`

	Traffic map[int]health.Traffic `json:"traffic"` // by the node that reports it

	Load *Load `json:"load"` // nil if no group has reported it
}

// History is the range of revisions that a keyspace retains.
type History struct {
	health.Keyspace
	Revision  int64  `json:"revision"`
	Compacted int64  `json:"compacted"`
	Skipped   int64  `json:"skipped,omitempty"`   // revisions in between that restores have jumped over
	Automatic bool   `json:"automatic,omitempty"` // it is a shard that compacts itself
	Blocked   bool   `json:"blocked,omitempty"`   // a quota that it shares is reached
	Permanent bool   `json:"permanent,omitempty"` // it cannot be compacted
	Error     string `json:"error,omitempty"`
}

func (h History) retained() int64 { return h.Revision - max(1, h.Compacted) - h.Skipped }

// Source is the cluster to examine.
type Source struct {
	Conn      *admin.Conn
	Directory *directory.Snapshot // from Conn.View
	Client    *client.Client      // for reading revisions; nil if there is no client key
	User      string
	Keyspace  string        // checked besides the largest
	Timeout   time.Duration // of each query

	OperatorKeyFile string // the private key of an operator, if the examined directory has one
	TestsPasswords  bool   // see ImportedRoot; too slow, and too noisy in audit logs, for a caller that polls
}

// Collect queries the cluster. It works without a quorum, and leaves out what it cannot get.
func Collect(ctx context.Context, src Source) Facts {
	s := src.Directory
	f := Facts{Time: time.Now(), Demo: src.Conn.Genesis().Demo, Renewal: s.Head.Renewal, Rebalance: s.Policy.Settings.Rebalance != 0}
	f.RecordsBackups = true
	if s.LastBackup != nil {
		f.LastBackup, f.DamagedFiles = time.UnixMilli(s.LastBackup.Time), s.LastBackup.DamagedFiles()
	}
	f.KeepsLiars = !s.Removals.Enabled
	if s.Upgrading() {
		f.PendingMachine = s.Upgrade.Machine
	}
	f.KeyspaceQuota = s.Policy.Settings.QuotaBytes
	for _, q := range s.Policy.Quotas {
		f.Quotas = append(f.Quotas, Quota(q))
	}
	keyspaces, complete := []health.Keyspace{{Name: src.Keyspace}}, false
	var listing sync.WaitGroup
	if s.Version > 0 {
		listing.Go(func() { keyspaces, complete = health.LargestKeyspaces(ctx, src.Conn, s, math.MaxInt) })
	}
	var load *Load
	listing.Go(func() { load = loadOf(s, health.AskSources(ctx, src.Conn, s, src.Timeout)) })
	f.Status = health.Survey(ctx, src.Conn, s, src.Timeout)
	f.Vitals = health.AskVitals(ctx, src.Conn, s, src.Timeout) // after the survey, which made the nodes sync
	f.AgreedTimes, f.NoClientKey = health.AgreedTimes(ctx, src.Conn, s, f.Vitals, min(src.Timeout, client.DefaultTimeout)), src.Client == nil
	f.TimesRead = time.Now()
	f.Locks = askLocks(ctx, src, f.Vitals, min(src.Timeout, client.DefaultTimeout))
	f.Security = securityOf(src, health.AskAudits(ctx, src.Conn, s, f.Vitals, min(src.Timeout, client.DefaultTimeout)))
	f.Traffic = health.MeasureLinks(ctx, src.Conn, answeringNodes(s, f.Vitals), min(src.Timeout, client.DefaultTimeout))
	f.Status.Restores, f.AllRestores = health.UnfinishedRestores(ctx, src.Conn, s, f.Status.Groups, src.Timeout)
	f.Aliases = findAliases(ctx, f.Status.Nodes, net.DefaultResolver.LookupNetIP, min(src.Timeout, client.DefaultTimeout))
	listing.Wait()
	f.Load = load
	listed := keyspaces
	if len(listed) > maxKeyspaces {
		keyspaces, complete = slices.Clone(listed[:maxKeyspaces]), false
	}
	if src.Keyspace != client.DefaultKeyspace && !slices.ContainsFunc(keyspaces, func(k health.Keyspace) bool { return k.Name == src.Keyspace }) {
		keyspaces = append(keyspaces, health.Keyspace{Name: src.Keyspace})
	}
	if src.Client == nil || len(f.Vitals) == 0 || f.Vitals.CustomMachine() {
		return f
	}
	f.AllKeyspaces = complete
	parents := tableParents(src, listed, f.Status.Restores)
	listing.Go(func() { f.Security.OpenTables = findOpenTables(ctx, src, parents) })
	listing.Go(func() { f.Security.WaitingTables = findWaitingTables(ctx, src, parents) })
	if src.TestsPasswords {
		listing.Go(func() { f.Security.ImportedRoots = findImportedRoots(ctx, src.Client, keyspaces, f.Status.Restores) })
	}
	f.Histories = health.Each(keyspaces, func(k health.Keyspace) History {
		c := src.Client.Keyspace(k.Name).As(src.User)
		h, err := readHistory(func(op kv.Op) (kv.Result, error) { return c.Execute(ctx, op) })
		if errors.Is(err, kv.CodeSplit) { // its history went to its children
			return History{Keyspace: k}
		} else if err != nil {
			return History{Keyspace: k, Error: health.OneLine(err.Error())}
		}
		h.Keyspace, h.Automatic = k, src.compactsItself(ctx, k.Name)
		h.Blocked = s.Policy.Quotas.Blocking([]byte(k.Name)) != nil
		if h.Permanent, err = src.Conn.Permanent(ctx, s, k.Name); err != nil {
			return History{Keyspace: k, Error: health.OneLine(err.Error())}
		}
		return h
	})
	listing.Wait()
	return f
}

// readHistory reads the revisions of one keyspace.
func readHistory(execute func(kv.Op) (kv.Result, error)) (History, error) {
	at := func(revision int64) (kv.Result, error) {
		result, err := execute(kv.Range{Interval: kv.Interval{Key: []byte{0}}, Revision: revision, CountOnly: true})
		if errors.Is(err, kv.CodeCompacted) {
			err = nil
		}
		return result, err
	}
	first, err := at(1)
	gaps := gapSearch{err: err, gapEnd: func(revision int64) (int64, error) {
		result, err := at(revision)
		return result.Compacted, err
	}}
	skipped := gaps.skipped(max(1, first.Compacted), first.Revision)
	return History{Revision: first.Revision, Compacted: first.Compacted, Skipped: skipped}, gaps.err
}

// compactsItself reports whether a keyspace is known to be a shard of a growing table, in a
// cluster that does not keep such tables' history for ever. A table with its own period or with a
// stream counts too, because its owner wants that history, and doctor must not advise to delete it.
func (src Source) compactsItself(ctx context.Context, keyspace string) bool {
	if _, inTable := shard.HomeOf(keyspace); !inTable {
		return false
	}
	if src.Directory.Policy.History() == 0 {
		result, err := src.Client.Keyspace(keyspace).Execute(ctx, kv.GetRetention{})
		return err == nil && result.Reply != kv.RetentionReply{}
	}
	result, err := src.Client.Keyspace(keyspace).Execute(ctx, kv.GetShard{})
	reply, _ := result.Reply.(kv.ShardReply)
	return err == nil && len(reply.Header) > 0
}
