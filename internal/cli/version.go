package cli

import (
	"cmp"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/release"
)

// wireVersion is the version of frames and links (package wire's magic, package
// transport's ALPN name).
const wireVersion = 1

type versions struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`
	Wire     int    `json:"wire"`
	Protocol int    `json:"protocol"`
	Genesis  int    `json:"genesis"`
	Go       string `json:"go"`
}

func (a *app) versionCmd() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the binary, protocol and file format versions",
		Example: "  tagma version -w json",
		Args:    args(0, 0, "no arguments"),
		RunE: func(*cobra.Command, []string) error {
			v := readVersions()
			if a.format == "json" {
				return writeJSON(a.out, v)
			}
			return printLine(a.out, "tagma %s, commit %s\nwire %d, protocol %d, genesis format %d, %s", //quoted: it is no command
				v.Version, v.Commit, v.Wire, v.Protocol, v.Genesis, v.Go)
		},
	}
}

func readVersions() versions {
	build := release.Running()
	v := versions{Version: release.Version, Commit: cmp.Or(build.Commit, "unknown"), Wire: wireVersion, Protocol: client.NewestProtocol(),
		Genesis: client.GenesisFormat, Go: runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH}
	if build.Modified {
		v.Commit += " with changes"
	}
	return v
}
