package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/test/overlay"
)

//go:embed probe.go.txt
var probeSource string

const (
	probeDir = "internal/probe"
	codecDir = "internal/base/codec"
	// intactSource tells the probes in calls to Require whether the input has been valid so far.
	intactSource = "package codec\n\nfunc (c *Coder) Intact_() bool { return c.reading && c.r.Err() == nil }\n"
)

// build is the module with sites planted. It compiles a package's tests when they are first needed.
type build struct {
	*module
	dir     string
	sites   []*site // by the number of their switch
	numbers map[*site]int
	env     []string
	digest  string            // of the planted files
	digests map[string]string // of all the source in each package's test program

	sharing  sync.Mutex      // concurrent builds would each compile the packages that they share
	shared   map[string]bool // the packages that are in Go's build cache
	compiled overlay.Memo[string, error]
}

// plant writes the overlay for sites, which are in the order in which they were found.
func plant(m *module, dir string, sites []*site) (*build, error) {
	b := &build{module: m, dir: dir, sites: sites, numbers: map[*site]int{}, shared: map[string]bool{}}
	patches := map[*sourceFile][]overlay.Patch{}
	for n, s := range sites {
		b.numbers[s] = n
		if s.operator != opCheck {
			// Coverage comes first, because a mutant at the same offset may return.
			patches[s.file] = slices.Insert(patches[s.file], 0, s.file.insert(s.statement, fmt.Sprintf("probe_.Covered(%d); ", n)))
		}
		for _, p := range s.patches {
			p.Before, p.After = strings.ReplaceAll(p.Before, numberMark, strconv.Itoa(n)), strings.ReplaceAll(p.After, numberMark, strconv.Itoa(n))
			patches[s.file] = append(patches[s.file], p)
		}
	}
	files := map[string]string{probeDir + "/probe.go": fmt.Sprintf("%s\nconst sites = %d\n", probeSource, len(sites))}
	if m.byDir[codecDir] != nil && slices.ContainsFunc(sites, func(s *site) bool { return s.operator == opCheck }) {
		files[codecDir+"/probe.go"] = intactSource
	}
	for f, list := range patches {
		list = append(list, f.insert(f.offset(f.syntax.Name.End()), fmt.Sprintf("; import probe_ %q", m.path+"/"+probeDir)))
		files[f.name] = overlay.Apply(f.text, 0, len(f.text), list)
	}
	flag, err := overlay.Write(m.root, dir, files)
	if err != nil {
		return nil, err
	}
	flags, err := output(m.root, "go", "env", "GOFLAGS")
	if err != nil {
		return nil, err
	}
	b.env = append(os.Environ(), "TIER=quick", "SLOW=1", "GOFLAGS="+strings.TrimSpace(string(flags))+" "+flag)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		b.digest = shortHash(b.digest, name, files[name])
	}
	return b, b.hashPrograms()
}

// hashPrograms fills in the digests, so that a resumed run knows which results still hold without compiling anything.
func (b *build) hashPrograms() error {
	var failures error
	hash := func(names ...string) (digest string) {
		for _, name := range names {
			text, err := b.read(name)
			digest, failures = shortHash(digest, text), errors.Join(failures, err)
		}
		return digest
	}
	common, sources := shortHash(b.digest, runtime.Version(), hash("go.mod")), map[string]string{}
	for _, p := range b.packages {
		sources[p.dir] = hash(p.files...)
	}
	b.digests = map[string]string{}
	for _, p := range b.packages {
		parts := []string{common, hash(p.testFiles...)}
		for _, dir := range p.linked {
			parts = append(parts, sources[dir])
		}
		b.digests[p.dir] = shortHash(parts...)
	}
	return failures
}

// program returns the path of a package's test program.
func (b *build) program(ctx context.Context, dir string) (string, error) {
	program := overlay.Path(b.dir, dir) + ".test"
	return program, b.compiled.Get(dir, func() error {
		stamp := program + ".digest"
		if digest, err := os.ReadFile(stamp); err == nil && string(digest) == b.digests[dir] {
			return nil
		}
		if err := os.WriteFile(stamp, nil, 0o600); err != nil {
			return err
		}
		if err := b.compileImports(ctx, dir); err != nil {
			return err
		}
		if err := b.compile(ctx, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", program, "./"+dir); err != nil {
			return err
		}
		return os.WriteFile(stamp, []byte(b.digests[dir]), 0o600)
	})
}

// compileImports brings the other packages of a test program into Go's build cache.
func (b *build) compileImports(ctx context.Context, dir string) error {
	b.sharing.Lock()
	defer b.sharing.Unlock()
	var missing []string
	for _, linked := range b.byDir[dir].linked {
		if linked != dir && !b.shared[linked] {
			missing, b.shared[linked] = append(missing, "./"+linked), true
		}
	}
	if missing == nil {
		return nil
	}
	return b.compile(ctx, append([]string{"list", "-export"}, missing...)...)
}

func (b *build) compile(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = b.root, append(slices.Clone(b.env), "GOGC=400") // trades memory for compile time
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("the overlay in %s does not build: %w\n%s", b.dir, err, out)
	}
	return nil
}
