package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/storage"
)

const maxBootstrapWindow = 24 * time.Hour

// mountedIdentity creates a node directory from read-only files, such as a Kubernetes Secret.
//
// The files cannot tell a first start from a lost volume, and a key that has voted must
// never get an empty WAL. So the directory gets one only before a deadline that the
// operator sets for a new cluster. Without a WAL the node rejoins under a new key.
type mountedIdentity struct {
	source, bootstrapUntil string
	installOnly            bool
}

func (m *mountedIdentity) bind(f *pflag.FlagSet) {
	f.StringVar(&m.source, "identity", "", "read-only `directory` with key.pem, genesis.json and FORMAT, from which a missing node directory is created")
	f.StringVar(&m.bootstrapUntil, "bootstrap-until", "", "with --identity, for a new cluster: until this RFC 3339 `time`, a missing node directory means a first start, not data loss")
	f.BoolVar(&m.installOnly, "install-only", false, "with --identity: exit once the node directory exists, as an init container does")
}

func (m *mountedIdentity) bootstrapping() (bool, error) {
	if m.bootstrapUntil == "" {
		return false, nil
	}
	const next = "use the output of: date -u -d '+15 min' +%FT%TZ"
	deadline, err := time.Parse(time.RFC3339, m.bootstrapUntil)
	switch {
	case m.source == "":
		return false, usage("add --identity, or omit the flag", "--bootstrap-until needs --identity")
	case err != nil:
		return false, usage(next, "--bootstrap-until %q is not an RFC 3339 time", m.bootstrapUntil)
	case time.Until(deadline) > maxBootstrapWindow:
		return false, usage(next, "--bootstrap-until %s is more than 24 hours away", m.bootstrapUntil)
	}
	return time.Now().Before(deadline), nil
}

// install creates dir atomically, unless it exists.
func (m *mountedIdentity) install(dir string, log *slog.Logger) error {
	if m.installOnly && m.source == "" {
		return usage("add --identity, or omit the flag", "--install-only needs --identity")
	}
	bootstrap, err := m.bootstrapping()
	if err != nil || m.source == "" {
		return err
	}
	format, err := files.ReadFormat(m.source)
	if err != nil {
		return fmt.Errorf("--identity: %w", err)
	}
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return m.checkExisting(dir, format)
	}
	parent := filepath.Dir(dir)
	staging, err := os.MkdirTemp(parent, filepath.Base(dir)+".new-")
	if err != nil {
		return err
	}
	if err = m.copyTo(staging, format, bootstrap); err == nil {
		err = os.Rename(staging, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(staging))
	}
	if bootstrap {
		log.Info("created the node directory for a new cluster", "dir", dir)
	} else {
		log.Warn("the node directory was missing, so the node will rejoin under a new key; if the whole cluster is new, delete the directory and set --bootstrap-until", "dir", dir)
	}
	return storage.SyncDir(storage.Disk(), parent)
}

// checkExisting does not compare keys, because the node may have rotated its own.
func (m *mountedIdentity) checkExisting(dir string, want files.Format) error {
	have, err := files.ReadFormat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &failure{cause: dir + " exists and is not a node directory", next: "name a new subdirectory, such as " + filepath.Join(dir, "node")}
	case err == nil && (have.Cluster != want.Cluster || have.Node != want.Node):
		return &failure{cause: fmt.Sprintf("%s and %s belong to different clusters or nodes", dir, m.source), next: "mount the matching volume and identity"}
	}
	return err
}

func (m *mountedIdentity) copyTo(dir string, format files.Format, bootstrap bool) error {
	g, err := files.ReadGenesis(filepath.Join(m.source, files.GenesisFile))
	if err != nil {
		return err
	}
	if g.ID() != format.Cluster {
		return &failure{cause: m.source + ": FORMAT and genesis.json belong to different clusters", next: "copy all files from one node directory"}
	}
	key, err := files.ReadKey(filepath.Join(m.source, files.KeyFile))
	if err != nil {
		return err
	}
	epochs, err := files.ReadEpochs(m.source, g)
	if err == nil && len(epochs) > 0 {
		err = files.WriteEpochs(dir, epochs)
	}
	if err != nil {
		return err
	}
	known, err := files.ReadDirectory(m.source, g)
	if err == nil && known.Version > 0 {
		err = files.WriteDirectory(dir, known.Export())
	}
	if err != nil {
		return err
	}
	if bootstrap {
		err = node.Create(dir, g, format.Node, key)
	} else {
		err = errors.Join(files.WriteKey(filepath.Join(dir, files.KeyFile), key),
			files.WriteFile(filepath.Join(dir, files.GenesisFile), g.Encode(), 0o644))
	}
	return errors.Join(err, files.ReplaceFile(filepath.Join(dir, files.FormatFile), format.Encode(), 0o644))
}
