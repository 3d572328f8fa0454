package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/demo"
	"github.com/tagma-db/tagma/internal/tool/doctor"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// bundleSources is what debug zip collects beyond the nodes' answers.
type bundleSources struct{ logs, monitors, nodeDirs []string }

func (a *app) debugCmd() *cobra.Command {
	var src bundleSources
	cmd := &cobra.Command{
		Use:   "zip [FILE]",
		Short: "Collect what a bug report needs into an archive",
		Long: `Zip collects versions, the genesis, settings, status, doctor's findings and summaries
of evidence. It adds the logs and file listings of nodes in --dir, and the metrics
and profiles of a demo's nodes. Name those of other nodes with the flags. It works
while the cluster is down.

The archive contains no private key, and no stored key or value. It does contain
addresses, public keys, paths and the names of keyspaces, tables and clients. In logs,
it replaces keys, users and quoted text with REDACTED, and leaves out lines of other
formats.`,
		Example: `  tagma debug zip
  journalctl -u 'tagma-node*' >node.log
  tagma debug zip report.zip --log node.log --monitor 127.0.0.1:9100`,
		Args: args(0, 1, "at most a file name"),
		PreRunE: func(*cobra.Command, []string) error {
			for _, address := range src.monitors {
				if _, _, err := net.SplitHostPort(address); err != nil {
					return usage("write HOST:PORT", "--monitor: %v", err)
				}
			}
			return nil
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.StringArrayVar(&src.logs, "log", nil, "log `file` whose last 8 MiB to include; may be repeated")
	f.StringArrayVar(&src.monitors, "monitor", nil, "`HOST:PORT` of a node's --monitor listener; may be repeated")
	f.StringArrayVar(&src.nodeDirs, "node-dir", nil, "node `directory` whose file names and sizes to include; may be repeated")
	group := groupCmd("debug", "Collect information for a bug report")
	group.AddCommand(a.viewCmd(cmd, func(ctx context.Context, v clusterView, given []string) error {
		path := "tagma-debug-" + time.Now().UTC().Format("20060102-150405") + ".zip"
		if len(given) == 1 {
			path = given[0]
		}
		return a.writeBundle(ctx, v, path, src)
	}))
	return group
}

func (a *app) writeBundle(ctx context.Context, v clusterView, path string, src bundleSources) error {
	outcome.Watch(ctx, path)
	if _, err := os.Lstat(path); err == nil {
		return advice.Refuse("name a new file", "%s: %w", path, fs.ErrExist)
	}
	file, err := files.CreatePartial(path)
	if errors.As(err, new(*fs.PathError)) {
		return advice.Refuse("name a new file in a writable directory", "%v", err)
	} else if err != nil {
		return err
	}
	defer file.Discard()
	b := doctor.NewBundle(file)
	a.notice("querying the nodes")
	if err = a.bundleCluster(ctx, b, v); err == nil {
		a.notice("collecting logs and profiles")
		a.bundleNodes(ctx, b, src)
		err = ctx.Err()
	}
	if err = errors.Join(err, b.Close()); err == nil {
		err = file.Commit()
	}
	if err != nil {
		return err
	}
	for _, reason := range b.Skipped {
		a.notice("skipped %s", reason)
	}
	return a.tell(map[string]any{"format": 1, "file": path, "files": b.Files, "skipped": b.Skipped},
		"wrote %s with %d files; it names addresses, keyspaces, tables and clients", path, len(b.Files))
}

func (a *app) bundleCluster(ctx context.Context, b *doctor.Bundle, v clusterView) error {
	facts, err := a.collectFacts(ctx, v)
	if err != nil {
		return err
	}
	facts.Status.HideKeys()
	evidence := []health.ExhibitText{}
	for _, x := range health.GatherEvidence(ctx, v.conn, v.Snapshot, a.timeout).Items {
		evidence = append(evidence, x.Summary())
	}
	b.AddJSON("version.json", readVersions())
	b.AddJSON("genesis.json", v.conn.Genesis())
	b.AddJSON("settings.json", v.Policy.List())
	b.AddJSON("cluster.json", facts)
	b.AddJSON("doctor.json", doctor.Diagnose(facts, doctor.DefaultLimits(), ""))
	b.AddJSON("evidence.json", evidence)
	return nil
}

func (a *app) bundleNodes(ctx context.Context, b *doctor.Bundle, src bundleSources) {
	names, _ := fs.Glob(os.DirFS(a.dir), "node-*") // the pattern is valid
	for _, name := range names {
		dir := filepath.Join(a.dir, name)
		if b.AddListing(name+"/files.txt", dir); files.Exists(dir, demo.LogName) {
			b.AddLog(name+"/"+demo.LogName, filepath.Join(dir, demo.LogName))
		}
	}
	file, err := demo.ReadFile(a.dir)
	if err != nil {
		b.Skip("the demo's monitors", err)
	}
	for _, n := range file.Nodes {
		if demo.NodePID(filepath.Join(a.dir, n.Dir)) == n.PID { // otherwise another program may have the port
			b.AddMonitor(ctx, n.Dir, n.Monitor, a.timeout)
		}
	}
	for i, dir := range src.nodeDirs {
		b.AddListing(fmt.Sprintf("listings/%d-%s.txt", i, filepath.Base(dir)), dir)
	}
	for i, path := range src.logs {
		b.AddLog(fmt.Sprintf("logs/%d-%s", i, filepath.Base(path)), path)
	}
	for i, address := range src.monitors {
		b.AddMonitor(ctx, fmt.Sprint("monitors/", i), address, a.timeout)
	}
}
