package platform

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Name is a platform. It is also the word after "sh" in the fence of a block that its test runs.
type Name string

// The platforms, which `make check-systemd` and `make check-kubernetes` test.
const (
	Systemd    Name = "systemd"
	Kubernetes Name = "kubernetes"
)

// Block is a fenced code block of the manual.
type Block struct {
	Where string // the page and line, as in "docs/start.md:12"
	Fence string // the text after the opening backticks
	Text  string // the lines between the fences, each with its newline
}

// NeedsPlatform reports whether the block is left to the test of a platform.
func (b Block) NeedsPlatform() bool {
	return slices.ContainsFunc([]Name{Systemd, Kubernetes}, b.markedFor)
}

func (b Block) markedFor(name Name) bool { return b.Fence == "sh "+string(name) }

// PrintedCommand matches a line of output that Tagma means an operator to paste, and captures the command.
// It suits both package regexp and sed -E.
const PrintedCommand = `^  ((tagma|ssh|scp|mkdir|until) .*)$`

var printedCommands = regexp.MustCompile("(?m)" + PrintedCommand)

// PrintedCommands returns those of an output as a script.
func PrintedCommands(output string) (script string) {
	for _, m := range printedCommands.FindAllStringSubmatch(output, -1) {
		script += m[1] + "\n"
	}
	return script
}

var fencedBlock = regexp.MustCompile("(?ms)^```([^\n]*)\n(.*?)^```$")

// CodeBlocks returns the blocks of one page of a checkout, in their order on the page.
func CodeBlocks(checkout fs.FS, page string) (blocks []Block, err error) {
	raw, err := fs.ReadFile(checkout, page)
	text := string(raw)
	for _, m := range fencedBlock.FindAllStringSubmatchIndex(text, -1) {
		where := fmt.Sprintf("%s:%d", page, 1+strings.Count(text[:m[0]], "\n"))
		blocks = append(blocks, Block{where, text[m[2]:m[3]], text[m[4]:m[5]]})
	}
	return blocks, err
}

// Pages returns the paths of the README and of all pages of the manual.
func Pages(checkout fs.FS) ([]string, error) {
	pages := []string{"README.md"}
	err := fs.WalkDir(checkout, "docs", func(page string, _ fs.DirEntry, err error) error {
		if path.Ext(page) == ".md" {
			pages = append(pages, page)
		}
		return err
	})
	return pages, err
}

// ProtocolCheck returns a command that fails unless a protocol version is in force in the manual's cluster.
func ProtocolCheck(version int) string {
	return fmt.Sprintf(`tagma upgrade --dir shop -w json | grep '"protocol":%d,"supported"'`, version)
}
