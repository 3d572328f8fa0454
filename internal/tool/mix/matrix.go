package mix

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// Matrix counts, for each pair of entries, the runs in which they overlapped in time.
type Matrix map[string]int

func pair(a, b string) string { return min(a, b) + "+" + max(a, b) }

const maxMatrixBytes = 1 << 20

// ReadMatrix reads a file of [Matrix.Save]. A missing file is an empty matrix.
func ReadMatrix(path string) (Matrix, error) {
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

// Save replaces a file by the matrix.
func (m Matrix) Save(path string) error {
	text, err := json.MarshalIndent(m, "", " ")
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

// Missing returns the pairs of an operator action and any other entry that no run has reached.
func (m Matrix) Missing() (pairs []string, possible int) {
	for i, a := range entries {
		for _, b := range entries[:i] {
			if a.list != action && b.list != action {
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
	missing, possible := m.Missing()
	return fmt.Sprintf("%s\n%d of %d pairs have overlapped; never: %s", text, possible-len(missing), possible, cmp.Or(strings.Join(missing, " "), "none"))
}
