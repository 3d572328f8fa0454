package main

import (
	"cmp"
	"encoding/hex"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/node"
)

func (a *app) backupCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "backup NODE-DIR BACKUP-DIR",
		Short: "Write a verifiable backup of the whole state from a stopped node",
		Long: `Backup copies all keyspaces, with history, leases and users, as of the newest stable
checkpoint. It includes the quorum's certificate for that state, so a faulty node
cannot forge a backup. It includes no private keys.

Stop the node first. The others keep serving, and it catches up after a restart.
For a cluster with a custom state machine, call node.WriteBackup from its program.`,
		Example: `  tagma backup shop/node-2 backup-monday
  tagma verify backup-monday
  tagma restore backup-monday --dir shop2 --operator shop/operator   # a new cluster with that state`,
		Args: args(2, 2, "a node directory and a directory to create"),
		RunE: func(_ *cobra.Command, args []string) error {
			to := filepath.Clean(args[1])
			if _, err := os.Lstat(to); err == nil {
				return usage("name a new one", "%s exists", to)
			}
			s, err := node.WriteBackup(nil, args[0], to)
			if err != nil {
				return err
			}
			return a.tellBackup(to, s)
		},
	}
}

// restoreBackup makes a new cluster that goes on from a backup.
func (a *app) restoreBackup(r *recovery) error {
	to, err := r.target()
	if err != nil {
		return err
	}
	s, err := node.Restore(nil, r.from[0], to)
	if err != nil {
		return genesisUsage(err)
	}
	return a.tellCluster(r.dir, s.Created)
}

func (a *app) verifyCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "verify BACKUP-DIR",
		Short: "Verify a backup against its quorum certificate",
		Long: `Verify trusts nothing in a backup but the cluster's identity, which it prints: compare
it with that of tagma status. Exit code 4 means that the backup is corrupt or forged.`,
		Example: "  tagma verify backup-monday",
		Args:    args(1, 1, "a backup directory"),
		RunE:    func(_ *cobra.Command, args []string) error { return a.verifyBackup(args[0]) },
	}
}

func (a *app) verifyBackup(dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return err
	}
	s, err := node.Restore(nil, dir, node.NewCluster{DryRun: true})
	if err != nil {
		if a.format == "json" {
			err = writeJSON(a.out, map[string]any{"format": 1, "proven": false, "why": err.Error()})
		} else {
			err = printLine(a.out, "NOT PROVEN: %v", err)
		}
		return cmp.Or(err, errBad)
	}
	return a.tellBackup(dir, s)
}

// tellBackup says whose state a backup is, which was verified.
func (a *app) tellBackup(dir string, s *node.Salvaged) error {
	id := s.Genesis.ID()
	if a.format == "json" {
		return writeJSON(a.out, map[string]any{"format": 1, "proven": true, "cluster": hex.EncodeToString(id[:]), "slot": uint64(s.State.Seq),
			"root": hex.EncodeToString(s.State.Root[:]), "time_ms": s.State.Time})
	}
	return printLine(a.out, "%s holds the state of cluster %q (%s) after slot %d, of %s; a quorum signed it",
		dir, s.Genesis.Name, id, s.State.Seq, time.UnixMilli(s.State.Time).UTC().Format(time.RFC3339))
}
