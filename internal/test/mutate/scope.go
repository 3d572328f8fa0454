package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// scope lists directories of packages. One that ends in "/..." includes those below it.
type scope []string

var (
	// replicaSide is the code on which the safety of a replica rests.
	replicaSide = scope{"kv", "internal/pbft/...", "internal/session", "internal/host/...", "internal/transport",
		"internal/base/auth", "internal/base/quorum", "internal/base/wire",
		"internal/base/codec", "internal/base/edverify", "internal/base/shard", "internal/base/txnparts", "internal/state/...",
		"internal/cluster/control", "internal/cluster/directory", "internal/cluster/group", "internal/cluster/protocol",
		"internal/server/multihost/..."}
	guardedCode = slices.Concat(replicaSide, scope{"client/...", "node"})
	trustedCore = slices.Concat(guardedCode, scope{"internal/cluster/route", "node/internal/backup", "node/internal/datadir",
		"node/internal/recovery", "node/internal/restore", "node/internal/series", "node/internal/workcopy"})
)

func (s scope) has(dir string) bool {
	return slices.ContainsFunc(s, func(pattern string) bool {
		above, recursive := strings.CutSuffix(path.Clean(pattern), "...")
		return dir == above || recursive && strings.HasPrefix(dir+"/", above)
	})
}

// limited reports whether the options leave out packages.
func (o options) limited() bool { return o.packages != "" || o.since != "" }

// narrow returns the directories of the packages in a scope that the options select.
func (o options) narrow(m *module, whole scope) (dirs []string, err error) {
	for _, p := range m.packages {
		if whole.has(p.dir) {
			dirs = append(dirs, p.dir)
		}
	}
	chosen := scope(strings.Fields(o.packages))
	for _, pattern := range chosen {
		if !slices.ContainsFunc(dirs, scope{pattern}.has) {
			return nil, fmt.Errorf("this command covers no package in %s; choose from %s", pattern, strings.Join(whole, " "))
		}
	}
	if o.since != "" {
		changed, err := changedDirs(o.root, o.since)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, changed...)
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return o.limited() && !chosen.has(dir) }), nil
}

// changedDirs returns the directories in which the working tree differs from a commit.
func changedDirs(root, commit string) (dirs scope, err error) {
	for _, args := range [][]string{{"diff", "-z", "--name-only", "--end-of-options", commit, "--"}, {"ls-files", "-z", "--others", "--exclude-standard"}} {
		names, err := output(root, "git", args...)
		if err != nil {
			return nil, err
		}
		for name := range strings.SplitSeq(string(names), "\x00") {
			dirs = append(dirs, path.Dir(name))
		}
	}
	return dirs, nil
}

// loadSites returns the sites of those packages in a scope that the options select, and the directories of these packages.
func loadSites(o options, whole scope) (m *module, dirs []string, sites []*site, err error) {
	if m, err = loadModule(o.root); err != nil {
		return nil, nil, nil, err
	}
	if dirs, err = o.narrow(m, whole); err != nil {
		return nil, nil, nil, err
	}
	files, err := m.parse(dirs)
	// Forced conditions would outnumber the other mutants, so a run has them only on request.
	unwanted := func(x *site) bool { return x.operator.forces() && x.operator != operator(o.only) }
	return m, dirs, slices.DeleteFunc(findSites(files), unwanted), err
}
