package cli

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/doctor"
)

func (a *app) doctorCmd() *cobra.Command {
	limits := doctor.DefaultLimits()
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check the cluster for problems, and print how to fix them",
		Long: `Doctor checks reachability, replicas, clock skew, agreed time, disk space, WAL sync
time, links, CPU, clients that wait or are refused, versions, key age, backup age, restores, shared
quotas, uncompacted history, placement and transaction locks. It names the clients and tables
that load a busy group most. It prints a command for each finding, and changes nothing. It works without a quorum.
With an operator's key, which cannot read data, it skips the history check.

Its security notes follow the production checklist in docs/operating/deploy.md.
Exit code 4 means that it found a problem. Notes do not affect the exit code.`,
		Example: `  tagma doctor
  tagma doctor --max-key-age 720h --max-sync-time 10ms
  tagma doctor -w json | jq '.checks[].findings[]'`,
		PreRunE: func(*cobra.Command, []string) error {
			if min(limits.ClockSkew, limits.SyncTime, limits.LinkWait, limits.KeyAge, limits.BackupAge, limits.LockAge) < 0 || limits.Revisions < 0 || limits.FreePercent < 0 || limits.FreePercent > 100 {
				return usage("see `tagma doctor --help`", "limits must not be negative, and --min-free-percent is at most 100")
			}
			return nil
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.DurationVar(&limits.ClockSkew, "max-clock-skew", limits.ClockSkew, "largest acceptable difference from the cluster's median clock")
	f.DurationVar(&limits.SyncTime, "max-sync-time", limits.SyncTime, "largest acceptable median time of a WAL sync")
	f.DurationVar(&limits.LinkWait, "max-link-wait", limits.LinkWait, "largest acceptable wait of a frame on a link that is nearly always busy")
	f.DurationVar(&limits.KeyAge, "max-key-age", limits.KeyAge, "largest acceptable age of a node's key")
	f.DurationVar(&limits.BackupAge, "max-backup-age", limits.BackupAge, "largest acceptable age of the last backup")
	f.DurationVar(&limits.LockAge, "max-lock-age", limits.LockAge, "largest acceptable age of a transaction's lock")
	f.IntVar(&limits.FreePercent, "min-free-percent", limits.FreePercent, "smallest acceptable `percentage` of free disk space")
	f.Int64Var(&limits.Revisions, "max-revisions", limits.Revisions, "largest acceptable `number` of uncompacted revisions in a keyspace")
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error {
		facts, err := a.collectFacts(ctx, v)
		if err != nil {
			return err
		}
		dir := a.dir
		if dir == defaultDir {
			dir = ""
		}
		report := doctor.Diagnose(facts, limits, dir)
		for _, check := range report.Checks {
			for i, f := range check.Findings {
				check.Findings[i].Fix = a.fitLine(f.Fix)
			}
		}
		return judged(report.Problems == 0, a.printListing(doctorText(report), report))
	})
}

func (a *app) collectFacts(ctx context.Context, v clusterView) (_ doctor.Facts, err error) {
	src := doctor.Source{Conn: v.conn, Directory: v.Snapshot, User: a.user, Keyspace: a.keyspace, Timeout: a.timeout,
		TestsPasswords: true}
	if key, err := a.keys("").OperatorSigner(v.Head); err == nil && !key.InAgent() {
		src.OperatorKeyFile = filepath.Join(a.keys("").OperatorDir(), client.KeyFile)
	}
	if a.keys("").LacksClient() {
		a.reportDataFlags()
	} else {
		if src.Client, err = a.open(); err != nil {
			return doctor.Facts{}, err
		}
		defer src.Client.Close()
	}
	return doctor.Collect(ctx, src), ctx.Err()
}

// reportDataFlags is for a diagnostic command that runs without a client key.
func (a *app) reportDataFlags() {
	if a.user != "" || a.keyspace != client.DefaultKeyspace {
		a.notice("warning: --keyspace and --user have no effect, because %s has no client key", a.dir)
	}
}

func doctorText(r doctor.Report) *listing {
	text := new(listing)
	for _, c := range r.Checks {
		text.line("%-8s %-13s %s", c.Result, c.Name, c.Summary)
		var findings []string
		for _, f := range c.Findings {
			findings = append(findings, fmt.Sprintf("         - %s\n           run: %s", oneLine(f.Text), f.Fix))
		}
		text.abridged(findings, "findings; use -w json")
	}
	text.line("problems found: %d", r.Problems)
	return text
}
