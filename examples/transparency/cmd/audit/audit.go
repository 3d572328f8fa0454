package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/examples/transparency"
)

func run(ctx context.Context, dir, treeFile string) error {
	seen, err := readTree(treeFile)
	if err != nil {
		return fmt.Errorf("%s: %w", treeFile, err)
	}
	c, err := client.Open(client.Options{Dir: dir, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer c.Close()
	auditor := &transparency.Auditor{Client: c, Seen: seen}
	if err := auditor.Update(ctx); err != nil {
		return err
	}
	err = addLines(ctx, auditor, bufio.NewScanner(os.Stdin))
	fmt.Printf("%d records, root %v\n", auditor.Seen.N, auditor.Seen.Hash)
	return errors.Join(err, writeTree(treeFile, auditor.Seen))
}

func addLines(ctx context.Context, auditor *transparency.Auditor, lines *bufio.Scanner) error {
	for number := 1; lines.Scan(); number++ {
		if lines.Text() == "" {
			continue
		}
		if _, err := auditor.Add(ctx, lines.Text()); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	return lines.Err()
}

func readTree(path string) (tlog.Tree, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return tlog.Tree{}, nil
	} else if err != nil {
		return tlog.Tree{}, err
	}
	return tlog.ParseTree(text)
}

// writeTree replaces the file in one step, because an auditor that loses its tree would accept any history.
func writeTree(path string, tree tlog.Tree) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = f.Write(tlog.FormatTree(tree))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
