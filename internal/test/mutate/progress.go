package main

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
)

// progress is what a run has established for one overlay. Sites go by their keys.
type progress struct {
	Overlay      string // its digest
	Settled      map[string]settlement
	Covered, Hit map[string]bool
	Tests        map[test]*testProgress
}

// settlement names the test that made a check refuse, or killed a mutant.
type settlement struct {
	By       test
	Exceeded bool `json:",omitempty"` // it did not fail, but exceeded its time or memory
}

type testProgress struct {
	Program string          // the digest of its source
	Done    bool            `json:",omitempty"` // it has nothing more to tell
	Failed  bool            `json:",omitempty"` // without a mutant
	GivenUp bool            `json:"-"`          // for this run only, since the machine may be at fault
	Passed  map[string]bool // with these mutants; never nil
}

// loadProgress keeps those results of an earlier run whose source has not changed.
func loadProgress(path string, b *build) (*progress, error) {
	p := &progress{}
	if err := loadJSON(path, p); err != nil {
		return nil, err
	}
	if p.Overlay != b.digest {
		p = &progress{b.digest, map[string]settlement{}, map[string]bool{}, map[string]bool{}, map[test]*testProgress{}}
	}
	maps.DeleteFunc(p.Tests, func(t test, known *testProgress) bool { return known.Program != b.digests[t.dir()] })
	maps.DeleteFunc(p.Settled, func(_ string, s settlement) bool { return p.Tests[s.By] == nil })
	return p, nil
}

// hints only decide which tests run first, so all commits and checkouts share them.
type hints struct {
	Costs   map[test]cost
	Settled map[string]test // by the site's key
}

func loadHints(path string) (hints, error) {
	h := hints{map[test]cost{}, map[string]test{}}
	err := loadJSON(path, &h)
	return h, err
}

// save keeps what concurrent runs have added meanwhile.
func (h hints) save(path string) error {
	merged, err := loadHints(path)
	if err != nil {
		return err
	}
	maps.Copy(merged.Costs, h.Costs)
	maps.Copy(merged.Settled, h.Settled)
	return saveJSON(path, merged)
}

// loadJSON leaves the value as it is if the file is missing.
func loadJSON[T any](path string, value *T) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && json.Unmarshal(text, value) != nil {
		return errors.New(path + " is corrupt; delete it")
	}
	return err
}

func saveJSON[T any](path string, value T) error {
	f, err := os.CreateTemp(filepath.Dir(path), "saving")
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(value), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), path)
}
