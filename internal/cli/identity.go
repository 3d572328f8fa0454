package cli

import (
	"log/slog"
	"time"

	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node"
)

const maxBootstrapWindow = 24 * time.Hour

// mountedIdentity holds the flags for a files.MountedIdentity. The directory gets a WAL
// only before a deadline that the operator sets for a new cluster.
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
	identity := files.MountedIdentity{Source: m.source}
	if bootstrap {
		identity.Bootstrap = node.Create
	}
	created, err := identity.Install(dir)
	if created && bootstrap {
		log.Info("created the node directory for a new cluster", "dir", dir)
	} else if created {
		log.Warn("the node directory was missing, so the node will rejoin under a new key; if the whole cluster is new, delete the directory and set --bootstrap-until", "dir", dir)
	}
	return err
}
