package sim

import (
	"maps"
	"slices"
	"strings"
)

// ScriptFormat is the one that this build reads.
const ScriptFormat = 2

// Script is all that one run depends on, as a file keeps it.
type Script struct {
	Format int    `json:"format"`
	Seed   uint64 `json:"seed"`
	Shows  string `json:"shows"` // the violation, or what else it is kept for
	Options
}

// Run makes the run of the script.
func (s *Script) Run() Result { return Run(s.Seed, s.Options) }

// Shrink makes a script smaller for as long as its run shows the same. First it
// looks for a shorter run of another seed, then it makes do with fewer messages, clients and operations, then without whole faults, deeds of
// Byzantine replicas and other domains, and at last with tamer choices in those
// that remain. More is asked
// before each run; the smallest script so far is returned.
//
// Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing
// Input", 2002 (delta debugging).
func Shrink(s Script, shows func(*Result) bool, more func() bool) Script {
	k := &shrinker{best: s, shows: shows, more: more}
	k.best.Log = nil
	if !k.try(func(*Script) {}) {
		return s
	}
	k.others()
	for {
		before := k.size()
		k.options()
		for _, prefix := range []string{"fault ", "deed ", "attack ", ""} {
			k.domains(prefix)
		}
		k.values()
		if k.done || k.size() >= before {
			return k.best
		}
	}
}

type shrinker struct {
	best   Script
	shows  func(*Result) bool
	more   func() bool
	done   bool // more said no
	length int  // messages of the best run
}

// try keeps a change if the run still shows what it has to. The script then
// holds what that run drew, no more.
func (k *shrinker) try(change func(*Script)) bool {
	if k.done = k.done || !k.more(); k.done {
		return false
	}
	s := k.best
	s.Choices, s.Record = maps.Clone(s.Choices), true
	change(&s)
	r := s.Run()
	if k.length > 0 && r.Delivered > k.length || !k.shows(&r) {
		return false
	}
	s.Choices, s.Record = r.Choices, false
	k.best, k.length = s, r.Delivered
	return true
}

// others looks for a short run among those of other seeds.
func (k *shrinker) others() {
	const seeds = 60
	for messages := 150; messages < k.length/2; messages *= 2 {
		for seed := range uint64(seeds) {
			if k.try(func(s *Script) { s.Seed, s.Choices, s.Messages = seed+1, nil, messages }) {
				return
			}
		}
	}
}

// size is what becomes smaller.
func (k *shrinker) size() int {
	o := &k.best.Options
	size := k.length + o.Clients + o.Operations
	for _, name := range k.names("") {
		size += 1 + len(o.Choices[name])
	}
	return size
}

// options makes the numbers of the run smaller, each as far as it goes.
func (k *shrinker) options() {
	for _, x := range []struct {
		of    func(*Script) *int
		start int
	}{
		{func(s *Script) *int { return &s.Messages }, 16_000},
		{func(s *Script) *int { return &s.Clients }, 6},
		{func(s *Script) *int { return &s.Operations }, 256},
	} {
		for low := 0; ; { // low is too small, or 0
			have := *x.of(&k.best)
			if have == 0 {
				have = x.start
			}
			half := (low + have) / 2
			if half <= low || k.done {
				break
			}
			if !k.try(func(s *Script) { *x.of(s) = half }) {
				low = half
			}
		}
	}
}

func (k *shrinker) names(prefix string) (out []string) {
	for _, name := range slices.Sorted(maps.Keys(k.best.Choices)) {
		if strings.HasPrefix(name, prefix) {
			out = append(out, name)
		}
	}
	return out
}

// domains leaves out as many domains as it can, halves of them first.
func (k *shrinker) domains(prefix string) {
	names := k.names(prefix)
	for chunk := len(names); chunk > 0; chunk /= 2 {
		for at := 0; at < len(names); at += chunk {
			k.try(func(s *Script) {
				for _, name := range names[at:min(at+chunk, len(names))] {
					delete(s.Choices, name)
				}
			})
		}
	}
}

// values makes choices 0, the later half of a domain's first.
func (k *shrinker) values() {
	for _, name := range k.names("") {
		for chunk := len(k.best.Choices[name]); chunk > 0; chunk /= 2 {
			for end := len(k.best.Choices[name]); end > 0; end -= chunk {
				list := k.best.Choices[name]
				from := max(0, end-chunk)
				if end > len(list) || !slices.ContainsFunc(list[from:end], func(v uint32) bool { return v > 0 }) {
					continue
				}
				k.try(func(s *Script) {
					list := slices.Clone(list)
					clear(list[from:end])
					s.Choices[name] = list
				})
			}
			if chunk <= 4 && len(k.best.Choices[name]) > 64 { // one by one costs too much
				break
			}
		}
	}
}
