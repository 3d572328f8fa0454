package expr

import (
	"fmt"
	"slices"
	"testing"
)

// conditions has those that are true of the example, and those that are false.
var conditions = map[bool][]string{
	true: {
		"n = :2", ":2 = #n", "n <> :1", "n <> :a", "x <> :1", "x <> y", "n < :10", "n <= :2", "n > :1", "n >= :2", "s > :a", "b > :b", "n = l[2].k",
		"ss = :ab", "l[2] = :m", "t = :t", "z = :z", "n BETWEEN :2 AND :2", "n between m.k and :10", "n IN (:1, x, :2)", "n in (" + joined(":2", ",", maxChoices) + ")",
		"attribute_exists(z)", "attribute_exists(m.j[0])", "attribute_not_exists(a.b)", "attribute_not_exists(l[3])", "attribute_type(n, :N)", "attribute_type(ss, :SS)",
		"begins_with(s, :a)", "begins_with(b, :b)", "contains(s, :bc)", "contains(b, :b)", "contains(ss, :a)", "contains(ns, n)", "contains(l, :m)", "contains(:ab, l[1])",
		"size(s) = :3", "size(b) = :3", "size(ss) = :2", "size(l) = :3", "size(m) = n", "size(#dot) = :3", "size(:bc) = n", "size(s) <> s", "size(n) <> :1",
		"n = :2 OR n = :1 AND n = :3", "NOT n = :2 OR n = :2", "NOT (n = :2 AND n = :1)", "(n = :2)", "(n) = (:2)", "((n) = :2)", "((n = :2) AND (s > :a))",
		"n BETWEEN :1 AND :3 AND t = :t", "NOT " + joined("n=:1", " OR ", maxOperators/2),
	},
	false: {
		"n = :1", "n <> :2", "x = y", "x = :z", "x < :1", "n < :2", "n > :2", "n <= :1", "n >= :3", "n < :a", "n > :a", "s > :b", "l >= m", "t >= z", "ss > :a", "l > :a",
		"ss = :ac", "n BETWEEN :3 AND :10", "n BETWEEN :1 AND :1", "x BETWEEN :1 AND :3", "n IN (:1, :a)", "x IN (y)", "attribute_exists(m[0])", "attribute_exists(l.k)",
		"attribute_not_exists(z)", "attribute_type(s, :N)", "attribute_type(x, :N)", "begins_with(s, :bc)", "begins_with(s, :b)", "begins_with(ss, :a)", "begins_with(n, l[2].k)",
		"contains(n, :2)", "contains(ss, :b)", "contains(ss, :ab)", "contains(l, :2)", "contains(m, :a)", "contains(x, :a)", "size(n) >= :1", "size(x) < :1",
		"(n = :2 OR n = :1) AND n = :3", "NOT n = :1 AND n = :1",
	},
}

func TestConditions(t *testing.T) {
	for want, texts := range conditions {
		for _, text := range texts {
			c, err := exampleEnv().Condition("C", text)
			if err != nil {
				t.Errorf("%s: %v", text, err)
			} else if got, err := c.Evaluate(example()); err != nil || got != want {
				t.Errorf("%s is not %v: %v", text, want, err)
			}
		}
	}
	var none *Condition
	if !must(none.Evaluate(nil)) || none.Attributes() != nil || !must(must(exampleEnv().Condition("C", "attribute_not_exists(n)")).Evaluate(nil)) {
		t.Error("the nil condition must be true, and a missing item must have no attributes")
	}
	if got := must(exampleEnv().Condition("C", "NOT a.b = :1 OR size(c) IN (#n)")).Attributes(); !slices.Equal(got, []string{"a", "c", "n"}) {
		t.Errorf("the attributes are %q", got)
	}
}

func TestConditionsAreRefused(t *testing.T) {
	for want, texts := range map[string][]string{
		"Invalid C: Syntax error": {
			"n", "n =", "n == :1", "n != :1", "n = 1", "n = :", "(n = :1", "n = :1)", "()", "n = :1 AND", "n = :1 = :1", "NOT", "n IN ()", "n IN :1",
			"n BETWEEN :1 OR :2", "size(n)", "n + :1 = :2", "name = :x !", "f(n",
		},
		"not defined; attribute value: :x": {"n = :x"},
		"redundant parentheses":            {"((n = :1))", "((n)) = :1", "n = ((:1))"},
		"too many operators":               {joined("n=:1", " OR ", maxOperators/2+1)},
		"too many operands":                {"n IN (" + joined(":1", ",", maxChoices+1) + ")"},
		"Incorrect operand type":           {"n < :t", ":l >= n", "n BETWEEN :z AND :z", "begins_with(s, :1)", "begins_with(:1, s)", "attribute_type(n, :1)", "size(:1) = n"},
		"same data type":                   {"n BETWEEN :1 AND :a"},
		"upper bound to be greater":        {"n BETWEEN :10 AND :2", "n BETWEEN size(:bc) AND :1"},
		"must be distinct":                 {"n = #n", "contains(l[0], l[0])"},
		"Incorrect number of operands":     {"attribute_exists(a, b)", "contains(a)", "size(a, b) = :1"},
		"requires a document path":         {"attribute_exists(:1)", "attribute_not_exists(size(a))"},
		"Invalid attribute type name":      {"attribute_type(n, :a)"},
		"Invalid function name":            {"f(n)", "f(n) = :1", "SIZE(n) = :1", "Contains(s, :a)"},
		"not allowed to be used this way":  {"contains(s, :a) = :t", "t = attribute_exists(n)", "if_not_exists(n, :1) = :1", "size(size(s)) = :1"},
	} {
		for _, text := range texts {
			_, err := exampleEnv().Condition("C", text)
			wantRefusal(t, text, err, want)
		}
	}
}

func TestKeyTerms(t *testing.T) {
	terms := func(text string) ([]KeyTerm, error) { return must(exampleEnv().Condition("C", text)).KeyTerms() }
	for text, want := range map[string]string{
		"#n = :1 AND (a BETWEEN :1 AND :2 AND begins_with(b, :a))": "[{n = [1]} {a BETWEEN [1 2]} {b begins_with [a]}]",
		":1 = a AND :1 < b AND :1 <= c AND :1 > d AND :1 >= e":     "[{a = [1]} {b > [1]} {c >= [1]} {d < [1]} {e <= [1]}]",
	} {
		if got := fmt.Sprint(must(terms(text))); got != want {
			t.Errorf("%s has the terms %s, want %s", text, got, want)
		}
	}
	for want, texts := range map[string][]string{
		"Invalid operator":         {"a = :1 OR a = :2", "NOT a = :1", "a = :1 AND b <> :1", "a IN (:1)", "contains(a, :a)", "attribute_exists(a)"},
		"nested operations":        {"size(a) = :1", "a = size(:a)"},
		"as its first operand":     {":1 = :1", ":1 BETWEEN a AND b", "begins_with(:a, a)"},
		"nested attributes":        {"a.b = :1", "a[0] = :1"},
		"Multiple attribute names": {"a = b", "a BETWEEN :1 AND b"},
	} {
		for _, text := range texts {
			_, err := terms(text)
			wantRefusal(t, text, err, want)
		}
	}
}
