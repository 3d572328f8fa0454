#!/bin/sh
# Prints Debian's package descriptions as records for `tagma load`, one JSON
# object a line in key order: key PACKAGE/VERSION, value the whole description.
# With the argument "fields", each field is a record, with the key PACKAGE/VERSION/FIELD:
# over a million. Needs apt-cache and its lists (apt-get update).
set -eu
case ${1:-} in
"" | fields) ;;
*) echo "usage: $0 [fields]" >&2 && exit 2 ;;
esac
apt-cache dumpavail | LC_ALL=C awk -v RS= -v fields="${1:-}" '
function record(key, s) {
	gsub(/\\/, "&&", s); gsub(/"/, "\\\"", s); gsub(/\t/, "\\t", s); gsub(/\n/, "\\n", s)
	print "{\"key\":\"" key "\",\"value\":\"" s "\"}"
}
{
	k = v = ""
	n = split($0, line, "\n")
	for (i = 1; i <= n; i++) {
		if (line[i] ~ /^Package: /) k = substr(line[i], 10)
		else if (line[i] ~ /^Version: /) v = substr(line[i], 10)
	}
	if (!fields) record(k "/" v, $0)
	for (i = 1; fields && i <= n; i++) {
		text = line[i]
		while (i < n && line[i + 1] ~ /^[ \t]/) text = text "\n" line[++i]
		colon = index(text, ":")
		record(k "/" v "/" substr(text, 1, colon - 1), substr(text, colon + 2))
	}
}' | LC_ALL=C sort -t '"' -u -k 4,4
