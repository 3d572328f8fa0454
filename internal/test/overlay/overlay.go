package overlay

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Patch puts text around the bytes from Start to End, or in their place.
type Patch struct {
	Start, End    int
	Before, After string
	Replaces      bool
}

// Apply returns the text from start to end with the patches, which may nest. Of two patches
// around the same bytes, the earlier one is the outer one.
func Apply(text string, start, end int, patches []Patch) string {
	outerFirst := func(a, b Patch) int { return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(b.End, a.End)) }
	opening, closing, resume := map[int]string{}, map[int]string{}, map[int]int{}
	for _, p := range slices.SortedStableFunc(slices.Values(patches), outerFirst) {
		opening[p.Start], closing[p.End] = opening[p.Start]+p.Before, p.After+closing[p.End]
		if p.Replaces {
			resume[p.Start] = p.End
		}
	}
	var out strings.Builder
	for at := start; at < end; at = max(at+1, resume[at]) {
		out.WriteString(closing[at] + opening[at])
		if resume[at] == 0 {
			out.WriteByte(text[at])
		}
	}
	return out.String()
}

// Write stores files in dir, and returns the flag with which the go command sees them at their
// paths below root. In GOFLAGS, the flag also applies to programs that a test builds.
func Write(root, dir string, files map[string]string) (flag string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	paths := map[string]string{}
	for name, source := range files {
		paths[filepath.Join(root, name)] = Path(dir, name)
		if err := os.WriteFile(Path(dir, name), []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	index, err := json.Marshal(struct{ Replace map[string]string }{paths})
	if err != nil {
		return "", err
	}
	return "-overlay=" + Path(dir, "overlay.json"), os.WriteFile(Path(dir, "overlay.json"), index, 0o600)
}

// Path returns the place in dir for what belongs to a file or package of the module.
func Path(dir, name string) string {
	return filepath.Join(dir, strings.ReplaceAll(filepath.Clean(name), "/", "_"))
}
