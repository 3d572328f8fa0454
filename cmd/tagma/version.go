package main

import (
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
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
			return printLine(a.out, "tagma %s, commit %s\nwire %d, protocol %d, genesis format %d, %s",
				v.Version, v.Commit, v.Wire, v.Protocol, v.Genesis, v.Go)
		},
	}
}

// pseudoVersion matches the timestamp and commit in the version of an untagged module.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func readVersions() versions {
	v := versions{Version: "unknown", Commit: "unknown", Wire: wireVersion, Protocol: client.NewestProtocol(),
		Genesis: client.GenesisFormat, Go: runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH}
	build, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	v.Version = build.Main.Version
	if m := pseudoVersion.FindStringSubmatch(v.Version); m != nil { // `go install` records no VCS settings
		v.Commit = m[1]
	}
	modified := false
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	if modified {
		v.Commit += " with changes"
	}
	return v
}
