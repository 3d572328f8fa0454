package arch

import (
	"fmt"
	"testing"
)

func TestMethods(t *testing.T) {
	methods := func(receiver string, from, to int) string {
		text := "package kv\n"
		for i := from; i < to; i++ {
			text += fmt.Sprintf("func (%s) m%d() {}\n", receiver, i)
		}
		return text
	}
	check := func(count int, large map[string]int) []string {
		return CheckMethods(tree(t, "kv/a.go", methods("s *store[T]", 0, 50), "kv/b.go", methods("store[_]", 49, count),
			"kv/a_test.go", methods("s *store[T]", 100, 200)), large)
	}
	listed := map[string]int{"kv.store": 90}
	want(t, check(80, nil))
	want(t, check(81, nil), "kv.store: has 81 methods, 80 allowed")
	want(t, check(90, listed))
	want(t, check(91, listed), "has 91 methods, 90 allowed")
	want(t, check(89, listed), "lower its number")
	want(t, check(80, listed), "delete it")
	want(t, check(80, map[string]int{"kv.gone": 90}), "kv.gone: has only 0 methods")
}
