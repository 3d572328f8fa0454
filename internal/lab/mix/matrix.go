package mix

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Matrix counts, for each pair of entries, the runs in which they overlapped in time.
type Matrix map[string]int

func pair(a, b string) string { return min(a, b) + "+" + max(a, b) }

const maxMatrixBytes = 1 << 20

// ReadMatrix adds up files of [Matrix.AddTo]. A missing file is an empty matrix.
func ReadMatrix(paths ...string) (Matrix, error) {
	sum := Matrix{}
	for _, path := range paths {
		m, err := readMatrix(path)
		if err != nil {
			return nil, err
		}
		sum.Add(m)
	}
	return sum, nil
}

func readMatrix(path string) (Matrix, error) {
	m := Matrix{}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	if err := json.NewDecoder(io.LimitReader(file, maxMatrixBytes)).Decode(&m); err != nil || m == nil {
		return nil, fmt.Errorf("%s holds no matrix of pairs; name a new file", path)
	}
	return m, nil
}

// AddTo adds the counts to a file, which concurrent campaigns may share.
func (m Matrix) AddTo(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only locked
	if err := lock(dir); err != nil {
		return err
	}
	sum, err := readMatrix(path)
	if err != nil {
		return err
	}
	sum.Add(m)
	text, err := json.MarshalIndent(sum, "", " ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Add adds the counts of other runs.
func (m Matrix) Add(other Matrix) {
	for p, runs := range other {
		m[p] += runs
	}
}

// Missing returns, among some entries, the pairs of an operator action and any other entry that no run has reached.
func (m Matrix) Missing(names []string) (pairs []string, possible int) {
	for i, a := range entries {
		for _, b := range entries[:i] {
			if a.list != action && b.list != action || !slices.Contains(names, a.name) || !slices.Contains(names, b.name) {
				continue
			}
			possible++
			if m[pair(a.name, b.name)] == 0 {
				pairs = append(pairs, pair(a.name, b.name))
			}
		}
	}
	return pairs, possible
}

// String has a row for each entry and a column for each operator action, and names the missing pairs.
func (m Matrix) String() string {
	actions, text := selected(action, Names()), fmt.Appendf(nil, "%19s", "")
	numbers := map[string]string{}
	for i, a := range actions {
		numbers[a.name] = strconv.Itoa(i + 1)
		text = fmt.Appendf(text, "%4d", i+1)
	}
	for _, e := range entries {
		text = fmt.Appendf(text, "\n%2s %-16s", numbers[e.name], e.name)
		for _, a := range actions {
			cell := strconv.Itoa(m[pair(a.name, e.name)])
			if a.name == e.name {
				cell = "-"
			}
			text = fmt.Appendf(text, "%4s", cell)
		}
	}
	missing, possible := m.Missing(Names())
	return fmt.Sprintf("%s\n%d of %d pairs have overlapped; never: %s", text, possible-len(missing), possible, cmp.Or(strings.Join(missing, " "), "none"))
}
