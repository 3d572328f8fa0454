// Command mutate measures whether the tests would notice a deleted check. The Makefile runs it from the module's root:
//
//	guards     lists the checks that no test makes refuse
//	critical   requires that each mutant of a quorum size or a sync is killed or explained
//	sample     judges a uniform sample of all generated mutants
//
// It changes no file. One overlay holds a probe or a switch for each site, so that a run compiles everything once.
// A run saves its progress in the user's cache directory, and the same command resumes it.
//
// Source: docs/internals/testing.md#generated-mutants.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// options are the settings of one run.
type options struct {
	root, cache     string // the module, and the directory for builds and progress
	packages, since string // limit the sites
	only            string
	seed            uint64
	size, workers   int
	near            bool
	out             io.Writer
}

// commands take the module's packages that they cover, and whether they run mutants.
var commands = map[string]struct {
	run     func(context.Context, options, scope) error
	scope   scope
	mutates bool
}{
	"guards":   {checkGuards, guardedCode, false},
	"critical": {checkCritical, trustedCore, true},
	"sample":   {judgeSample, replicaSide, true},
}

func main() {
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	o := options{out: os.Stdout}
	flag.StringVar(&o.packages, "packages", "", "only the sites in these directories, separated by spaces; DIR/... includes those below")
	flag.StringVar(&o.since, "since", "", "only the sites in packages that have changed since this commit")
	flag.StringVar(&o.only, "only", "", "only the mutants of this operator, or those whose 'FILE FUNCTION TEXT' matches this regular expression")
	flag.Uint64Var(&o.seed, "seed", 1, "the seed of the sample")
	flag.IntVar(&o.size, "size", 200, "the size of the sample; 0 takes all mutants")
	flag.IntVar(&o.workers, "jobs", 2*runtime.GOMAXPROCS(0)+1, "how many tests run at once; most slow ones wait for a cluster")
	flag.BoolVar(&o.near, "near", false, "run only the tests of a site's own package, and the one that settled it last time")
	limit := flag.Duration("for", 24*time.Hour, "stop after this time")
	flag.Parse()
	command, known := commands[flag.Arg(0)]
	if !known || flag.NArg() != 1 || o.size < 0 || o.workers < 1 {
		return errors.New("usage: mutate [flags] guards|critical|sample; -help lists the flags")
	}
	root, rootErr := os.Getwd()
	cache, cacheErr := os.UserCacheDir()
	if err := errors.Join(rootErr, cacheErr); err != nil {
		return err
	}
	o.root, o.cache = root, filepath.Join(cache, "tagma-mutate")
	if command.mutates {
		if err := checkSandbox(root); err != nil {
			return fmt.Errorf("mutants are broken programs, and %w; start this command with make, or through scripts/sandbox.sh", err)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *limit)
	defer cancel()
	return command.run(ctx, o, command.scope)
}
