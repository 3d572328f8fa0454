package arch

import (
	"strings"
	"testing"
)

// The cases are the bodies of a function, with ´ for a backquote.
var printedCommands = map[string]int{
	`warn("run ´tagma start " + dir + "´")`:                                         1,
	`warn("run ´tagma start " + shell.Path(dir) + "´ in " + dir)`:                   0,
	`log("%s died; run ´tagma start %s´", shell.Word(dir), dir)`:                    1,
	`log("%s died; run ´tagma start %s´", dir, shell.Word(dir))`:                    0,
	`log("%s died; "+"run ´tagma start %s´", dir, shell.Word(dir))`:                 0,
	`log("%[2]s, 100%%: ´chmod 600 %[1]s´", shell.Word(dir), dir)`:                  0,
	`log("run: tagma put %s '' --keyspace %q", dir, shell.Word(dir))`:               2,
	`log("try:\n  etcdctl --endpoints %v get a\n%s", dir, dir)`:                     1,
	`log("run ´tagma node replace %d´", id)`:                                        0,
	`log("repeat it with --cluster %s", dir)`:                                       1,
	`log("--timeout %v is not positive", dir)`:                                      0,
	`refuse("run ´tagma user login %s´")`:                                           1,
	`refuse("run ´tagma start "+dir+"´", "%s has stopped", dir)`:                    1,
	`log("%s", fmt.Sprintf("´rm %s´", dir))`:                                        1,
	`e.command("config set %s SIZE", dir)`:                                          1,
	`x := shell.Path(dir); x += " --yes"; warn("tagma start " + x)`:                 0,
	`x := shell.Path(dir); x = x + dir; warn("tagma start " + x)`:                   1,
	`if id > 0 { dir = "a" }; warn("tagma start " + dir)`:                           1,
	`for _, x := range all { warn("tagma start " + x) }`:                            1,
	`warn("tagma status" + a.safe() + yes)`:                                         0,
	`warn("tagma status" + a.unsafe())`:                                             1,
	`warn("tagma status" + fmt.Sprintf(" %d %s", id, dir))`:                         1,
	`warn("tagma status" + a.flags)`:                                                1,
	`warn("tagma status" + a.flags) //quoted: its only writer uses package shell`:   0,
	`warn("tagma status" + a.flags) //quoted:`:                                      1,
	`cmd.Example = "  tagma " + dir; _ = Command{Example: "  tagma keygen " + dir}`: 0,
}

func TestCommands(t *testing.T) {
	const helpers = `package main
const yes = " --yes"
func (a *app) safe() string { if a.dir == "" { return "" }; return " --dir " + shell.Word(a.dir) }
func (a *app) unsafe() string { if a.dir == "" { return "" }; return " --dir " + a.dir }
`
	for body, complaints := range printedCommands {
		source := "package main\nfunc f(dir string, id int) {\n" + strings.ReplaceAll(body, "´", "`") + "\n}\n"
		tr := tree(t, "cmd/tagma/a.go", source, "cmd/tagma/b.go", helpers, "cmd/tagma/a_test.go", source, "internal/lab/a.go", source)
		if bad := append(CheckCommands(tr), tr.Broken...); len(bad) != complaints {
			t.Errorf("%s: got %q, want %d complaints", body, bad, complaints)
		}
	}
}
