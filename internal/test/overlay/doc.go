// Package overlay changes Go source for one build, through the go command's -overlay, and leaves the
// files as they are. Package sim/mutants plants chosen bugs with it, and internal/test/mutate generated ones.
package overlay
