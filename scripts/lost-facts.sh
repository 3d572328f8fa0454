#!/usr/bin/env bash
# Lists what the Markdown pages of a commit mention, and what the working tree has lost: numbers, flags,
# file names and quoted text. After a cut, a second reader decides for each whether it still holds.
#
#   scripts/lost-facts.sh COMMIT [PATH...]
#
# A flag, a file name or a quotation is lost if no tracked file has it. Almost every number occurs somewhere
# in the source, so one is lost unless a page or a comment has it with the same next word.
# With BECAUSE=1, the script also prints the removed lines that give a reason.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
(($#)) || { echo "usage: scripts/lost-facts.sh COMMIT [PATH...]" >&2 && exit 2; }
commit=$1
shift
(($#)) || set -- '*.md'

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
git grep -nI '' "$commit" -- "$@" | cut -d: -f2- >"$work/old"
git grep -hI '' -- . ':!*/testdata/*' >"$work/tree"
{ git grep -h '' -- '*.md' '*.yaml' '*.yml'; git grep -hIE '(//|#) |"[^"]* [^"]*"' -- '*.go' '*.sh' '*.mk' Makefile; } >"$work/prose"

# Each line of the old pages is PAGE:LINE:TEXT.
perl -CSD -Mutf8 -e '
  sub slurp { local $/; open my $file, "<", shift or die $!; <$file> }
  my ($tree, $prose) = (slurp(shift), slurp(shift));
  my $number = qr/(?<![\w.,-])(\d+(?:[.,]\d+)*(?:%|×| ?[A-Za-zµ]+))/;
  my %seen = map { $_ => 1 } $prose =~ /$number/g;
  my $fenced;
  while (<>) {
    my ($where, $text) = /^([^:]+:\d+):(.*)/ or next;
    $fenced = !$fenced, next if $text =~ /^\s*```/;
    $text =~ s/\]\([^)]*\)/]/g;
    my @exact = $text =~ /(?<![\w-])(--[a-z][\w-]+)/g;
    push @exact, grep { defined } $text =~ /`([^`]+)`|"([^"]+)"/g unless $fenced;
    for (grep { !$seen{$_}++ } @exact) { print "$where\ttext\t$_\n" if index($tree, $_) < 0 }
    next if $fenced;
    for (grep { !$seen{$_}++ } $text =~ /$number/g) { print "$where\tnumber\t$_\n" }
  }' "$work/tree" "$work/prose" "$work/old"

if [[ ${BECAUSE:-} ]]; then
  git diff -U0 "$commit" -- "$@" | grep -E '^(--- a/|-.*\bbecause\b)' || true
fi
