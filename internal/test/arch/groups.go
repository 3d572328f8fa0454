package arch

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// CheckGroups reports groups under internal that lie both above and below host or
// client: one package of the group depends on either, and either depends on another.
// ARCHITECTURE.md may allow that in a sentence that gives the reason.
func CheckGroups(t *Tree) []string {
	central := func(dir string) bool { return Room(dir) == "internal/host" || Room(dir) == "client" }
	above, below := map[string]string{}, map[string]string{} // by group, one dependency that puts it there
	for _, from := range t.Dirs() {
		for _, to := range dependencies(t, from) {
			if central(to) {
				above[group(from)] = from + " depends on " + to
			}
			if central(from) {
				below[group(to)] = from + " depends on " + to
			}
		}
	}
	page := strings.Join(strings.Fields(t.texts["ARCHITECTURE.md"]), " ")
	var bad []string
	for _, name := range slices.Sorted(maps.Keys(above)) {
		reason := "`" + name + "` lies both above and below `host` or `client` because"
		if name != "" && below[name] != "" && !strings.Contains(page, reason) {
			bad = append(bad, fmt.Sprintf("%s: %s, but %s; move one of them to another group, or explain in ARCHITECTURE.md: %q",
				name, above[name], below[name], reason))
		}
	}
	return bad
}

// group returns a directory's group, such as internal/state, or "" outside internal.
func group(dir string) string {
	if !strings.HasPrefix(dir, "internal/") || strings.Count(Room(dir), "/") < 2 {
		return ""
	}
	return path.Dir(Room(dir))
}

// dependencies returns dir and every directory of this module that it imports,
// directly or not, outside tests.
func dependencies(t *Tree, dir string) []string {
	found := []string{dir}
	for i := 0; i < len(found); i++ {
		for _, f := range t.In(found[i]) {
			for _, spec := range f.Syntax.Imports {
				importPath, _ := strconv.Unquote(spec.Path.Value)
				if to, own := ownDir(importPath); own && !f.Test && !slices.Contains(found, to) {
					found = append(found, to)
				}
			}
		}
	}
	return found
}

// mentions reports whether a page names a package by its path, or by its last
// element on a line that names its group.
func mentions(page, dir string) bool {
	for line := range strings.Lines(page) {
		names := func(name string) bool { return strings.Contains(line, "`"+name+"`") }
		if names(dir) || names(path.Dir(dir)) && names(path.Base(dir)) {
			return true
		}
	}
	return false
}
