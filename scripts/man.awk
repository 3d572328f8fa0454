# Turns docs/reference/cli.md into manual pages in the directory `out`; see man.sh.
#
# A heading such as "### tagma backup prune" starts a page. Its summary follows, and then a code
# block with the command's help: the usage line, a description, and the parts "Examples:" and "Flags:".

# escape keeps roff from interpreting text.
function escape(text) {
	gsub(/\\/, "\\(rs", text)
	gsub(/-/, "\\-", text)
	gsub(/'/, "\\(aq", text)
	gsub(/`/, "\\(ga", text)
	return text ~ /^\./ ? "\\&" text : text
}

function emit(line) { pages[page] = pages[page] line "\n" }

# verbatim starts or ends a run of lines whose layout is kept.
function verbatim(on) {
	if (on != keeping) emit(on ? ".nf" : ".fi")
	keeping = on
}

function section(title) {
	verbatim(0)
	if (title != current) emit(".SH " title)
	current = title
}

function begin(command, summary) {
	page = command
	gsub(/ /, "-", page)
	emit(".TH " toupper(page) " 1 " date " Tagma")
	current = ""
	section("NAME")
	emit(escape(page " - " summary))
	parent = page
	if (sub(/-[^-]*$/, "", parent) && !(parent in pages)) parent = "tagma"
	if (page != "tagma") commands[parent] = commands[parent] ".TP\n.BR " escape(page) " (1)\n" escape(summary) "\n"
}

BEGIN {
	begin("tagma", "Byzantine-fault-tolerant key-value store with an etcd-compatible API")
	section("SYNOPSIS")
	emit("tagma COMMAND [flags]")
	section("OPTIONS")
}

/^```/ { verbatim(0); inHelp = !inHelp; next }
!inHelp && /^#+ tagma / { sub(/^#+ /, ""); heading = $0; next }
!inHelp && heading != "" && NF { sub(/\.$/, ""); begin(heading, $0); heading = ""; next }
!inHelp { next }

current == "NAME" && /^tagma / { section("SYNOPSIS"); emit(escape($0)); next }
/^Examples:$/ { section("EXAMPLES"); next }
/^Flags:$/ { section("OPTIONS"); next }
!NF { verbatim(0); if (current == "DESCRIPTION") emit(".PP"); next }

# A flag is indented by 2 or 6 spaces, and the rest of its text by more.
current == "OPTIONS" {
	isFlag = /^(  |      )-/
	sub(/^ +/, "")
	if (isFlag && match($0, /   +/)) {
		emit(".TP\n\\fB" escape(substr($0, 1, RSTART - 1)) "\\fR")
		$0 = substr($0, RSTART + RLENGTH)
	}
	emit(escape($0))
	next
}

{
	if (current != "EXAMPLES") section("DESCRIPTION")
	verbatim(/^ /)
	emit(escape($0))
}

END {
	for (page in pages) {
		file = out "/" page ".1"
		printf "%s", pages[page] >file
		if (page in commands) printf ".SH COMMANDS\n%s", commands[page] >file
		print ".SH SEE ALSO\n" (page == "tagma" ? "The" : ".BR tagma (1),\nand the") " manual in\n.I /usr/share/doc/tagma/docs" >file
		close(file)
	}
}
