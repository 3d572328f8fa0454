#!/bin/sh
# Writes the shell completions of a release to bin/completions.
set -eu
make build
mkdir -p bin/completions
for shell in bash zsh fish; do
  bin/tagma completion "$shell" >"bin/completions/tagma.$shell"
done
