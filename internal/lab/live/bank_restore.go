package live

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

const (
	restoreNodes  = 8
	restoreShards = 8
	// aimAttempts bounds how often a case is repeated because the restore was already past its step.
	aimAttempts = 5
)

// restoreCase is what happens to one run of the command. It resumes what the last has left of an upload.
type restoreCase struct {
	at         restoreStep
	fill, kill bool // the disks, and the command
}

var restoreCases = []restoreCase{
	{at: stepPreparing, kill: true},
	{at: stepPreparing, fill: true},
	{at: stepApproved, kill: true},
	{at: stepUploading, kill: true},
	{at: stepUploaded, kill: true},
	{at: stepChecking, kill: true},
	{at: stepClosing, fill: true, kill: true},
	{at: stepSwitching, kill: true},
	{at: stepUploading, fill: true},
	{at: stepEnded},
}

func (x restoreCase) String() string {
	return fmt.Sprintf("step=%s killed=%t disks_full=%t", x.at, x.kill, x.fill)
}

func bankRestoreCmd(b *bank) *cobra.Command {
	var file string
	var count, skip int
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a table over itself beside transfers, with kills of the command, full disks and a liar",
		Long: `Restore loads real records and accounts into a table on eight nodes, of which node 2 lies.
It takes a backup, changes every shard, and restores the table while callers transfer.
The command is killed at each of its steps in turn. Then the disks fill before the upload,
during it and before the switch. The disks are a tmpfs, which needs user namespaces.

Every snapshot must have the right total, and the old data in all shards or the restored data
in all. After each case, the whole table must match the outcome that the cluster reports.`,
		Example: "  tagma-live bank restore --records 2000",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if skip < 0 || skip >= len(restoreCases) {
				return fmt.Errorf("--skip must be from 0 to %d", len(restoreCases)-1)
			}
			ctx := cmd.Context()
			if os.Getenv(isolatedVariable) == "" {
				return repeatIsolated(ctx, "allow them on this machine")
			}
			records, err := firstLines(file, count)
			if err != nil {
				return err
			}
			work, err := os.MkdirTemp("", "tagma-live-backup-") // the operator's disk does not fill
			if err != nil {
				return err
			}
			s := setup{nodes: restoreNodes, diskBytes: inject.RoomyBytes, flags: []string{"--renewal=false", "--set", "view-timeout=2s"}}
			return errors.Join(b.on(ctx, s, func(c *testbed.Cluster) error {
				t := &restoreTrial{reporter: b.reporter, restorer: restorer{Cluster: c, backup: filepath.Join(work, "backup")}}
				return t.run(ctx, records, restoreCases[skip:])
			}), os.RemoveAll(work))
		},
	}
	cmd.Flags().StringVar(&file, "file", "bin/fields.jsonl", "`file` of records, as tagma dump writes them")
	cmd.Flags().IntVar(&count, "records", 200_000, "`number` of records to take from it")
	cmd.Flags().IntVar(&skip, "skip", 0, "`number` of cases to leave out at the start, to repeat a later one")
	return cmd
}

// restoreTrial runs all cases on one cluster.
type restoreTrial struct {
	reporter
	restorer
	books restoreBooks
}

func (t *restoreTrial) run(ctx context.Context, records []byte, cases []restoreCase) (err error) {
	t.Nodes[bankLiar].Misbehave("lie")
	if err := t.Up(ctx); err != nil {
		return err
	}
	if t.books.bankClient, err = createBank(ctx, t.Dir, client.TableLayout{Shards: restoreShards}); err != nil {
		return err
	}
	defer t.books.Close()
	if t.conn, err = admin.Open(client.Options{Dir: filepath.Join(t.Dir, "operator"), Timeout: patience}); err != nil {
		return err
	}
	defer t.conn.Close()
	if err := t.backUp(ctx, records); err != nil {
		return err
	}
	for _, x := range cases {
		for attempt, hit := 0, false; !hit; attempt++ {
			if attempt == aimAttempts {
				return fmt.Errorf("%v: the restore was past that step in %d attempts", x, attempt)
			}
			if hit, err = t.try(ctx, x); err != nil {
				return fmt.Errorf("%v: %w", x, err)
			}
		}
	}
	suspects := t.books.Suspects()
	return errors.Join(t.AwaitHealth(ctx, bankLiar), t.Require(slices.Equal(suspects, []int{bankLiar}), "the client suspects the nodes %v, and not just the liar", suspects))
}

func (t *restoreTrial) backUp(ctx context.Context, records []byte) error {
	if _, err := t.Tagma(ctx, bytes.NewReader(records), "load", "-", "--table", bankTable, "--timeout", patience.String()); err != nil {
		return err
	}
	if err := t.books.open(ctx, records); err != nil {
		return err
	}
	if _, err := t.Tagma(ctx, nil, "backup", t.backup, "--timeout", patience.String()); err != nil {
		return err
	}
	t.logf("the table is loaded and backed up")
	t.shards = t.books.table.Keyspaces()
	return t.books.change(ctx)
}

// try runs a case beside transfers and snapshots, and reports whether it has hit its step.
func (t *restoreTrial) try(parent context.Context, x restoreCase) (hit bool, err error) {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	stop := t.books.start(ctx, fail, &t.critical)
	var end restoreEnd
	if err = t.books.awaitProgress(ctx); err == nil {
		end, err = t.disturb(ctx, x)
	}
	if err == nil && x.fill {
		err = cmp.Or(t.books.compare(ctx, end.finished), t.Disk.Enlarge())
	}
	if err == nil {
		err = t.books.awaitProgress(ctx)
	}
	counts := stop()
	if err = cmp.Or(context.Cause(ctx), err, t.Running()); err == nil {
		err = t.books.compare(ctx, end.finished)
	}
	if err == nil && end.finished {
		err = t.books.change(ctx)
	}
	if err != nil {
		return false, err
	}
	return end.reached == x.at, t.printf("restore %v reached=%s exit=%d restored=%t unavailable_ms=%d %s", x, end.reached, end.exit, end.finished, end.unavailableMillis, counts)
}

// disturb runs the command with the faults of a case, until the cluster has nothing more to do.
func (t *restoreTrial) disturb(ctx context.Context, x restoreCase) (end restoreEnd, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	if err := t.begin(ctx); err != nil {
		return end, err
	}
	defer t.command.Kill()
	reached, err := t.pauseAt(ctx, x.at)
	if err == nil && x.fill {
		err = t.fillDisks(ctx)
	}
	if err != nil {
		return end, err
	}
	if x.kill {
		t.command.Kill()
	}
	if end, err = t.finish(ctx); err != nil {
		return end, err
	}
	end.reached = reached
	said := testbed.LastLine(t.command.Log())
	switch refuses := x.fill && reached < stepUploaded; {
	case end.uploading && x.kill && reached < stepChecking && reached != x.at: // the next attempt must not resume it
		_, err = t.Tagma(ctx, nil, t.arguments("--cancel")...)
	case x.kill && reached < stepChecking:
		err = t.Require(!end.finished, "the restore has finished without its command")
	case refuses:
		want := 1
		if reached >= stepApproved { // the approval has changed the cluster
			want = 3
		}
		err = t.Require(end.exit == want && strings.Contains(said, "space") && !end.finished && !end.uploading, "on full disks the command exits with %d: %s", end.exit, said)
	default:
		err = t.Require(end.finished && (x.kill || end.exit == 0), "the restore has not succeeded (%s), and the command exits with %d: %s", end.reason, end.exit, said)
	}
	return end, err
}

// fillDisks returns once every correct node has noticed.
func (t *restoreTrial) fillDisks(ctx context.Context) error {
	return launch.Await(ctx, func() error {
		if err := t.Disk.Fill(inject.FullBytes); err != nil { // again, because compactions free space
			return err
		}
		s, err := t.conn.Directory(ctx)
		for id := 0; err == nil && id < len(t.Nodes); id++ {
			var answer control.Message
			answer, err = t.conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, 0, &control.GetVitals{})
			if v, ok := answer.(*control.Vitals); ok && !v.DiskFull && id != bankLiar {
				err = fmt.Errorf("node %d does not report a full disk", id)
			}
		}
		return err
	})
}
