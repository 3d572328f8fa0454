package release

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// Version is the release that this source tree builds.
const Version = "v0.9.0"

// Build identifies the running program.
type Build struct {
	Commit   string // empty if the Go toolchain has recorded none
	Modified bool   // the working tree had uncommitted changes

	Executable string // hexadecimal digest of the program, for one that its commit does not identify; may be empty
}

// Running returns what the Go toolchain has recorded about the program's main module.
func Running() Build {
	recorded, ok := debug.ReadBuildInfo()
	if !ok {
		return Build{}
	}
	return buildOf(recorded)
}

// pseudoVersion matches the timestamp and commit in the version of an untagged module.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

func buildOf(recorded *debug.BuildInfo) (b Build) {
	if m := pseudoVersion.FindStringSubmatch(recorded.Main.Version); m != nil { // `go install` records no VCS settings
		b.Commit = m[1]
	}
	for _, s := range recorded.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// String returns Version with the commit as semantic versioning's build metadata, as in
// v0.9.0+3039c3b5f1d2. Two builds of one release thus differ if their source does.
func (b Build) String() string {
	var metadata []string
	if b.Commit != "" {
		metadata = append(metadata, b.Commit[:min(len(b.Commit), 12)])
		if b.Modified {
			metadata = append(metadata, "dirty")
		}
	}
	if b.Executable != "" {
		metadata = append(metadata, "exe-"+b.Executable[:min(len(b.Executable), 12)])
	}
	if metadata == nil {
		return Version
	}
	return Version + "+" + strings.Join(metadata, ".")
}
