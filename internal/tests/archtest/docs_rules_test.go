package archtest

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/store/storetest"
)

const rulesPage = "docs/design/rules.md"

// checkRules checks that the files and the conformance cases in the table of the rules of delivery exist.
func (d *docs) checkRules(t *testing.T) {
	cases := storetest.Cases()
	columns := []struct {
		name   string
		exists func(string) bool
	}{
		{"Go file", d.matchFilesIn("store", "internal")},
		{"SQL file", d.matchFilesIn("store/pgstore/sql/functions/rows", "store/pgstore")},
		{"Lua file", d.matchFilesIn("store/redisstore/lua")},
		{"conformance case", func(name string) bool { return slices.Contains(cases, name) }},
	}
	_, table, _ := strings.Cut(d.readFile(t, rulesPage), "--- |\n")
	rows := findAll(`(?m)^\| (.*) \|$`, table)
	if len(rows) == 0 {
		t.Fatalf("%s has no table", rulesPage)
	}
	for _, row := range rows {
		rule, rest, _ := strings.Cut(row, " | ")
		cells := strings.Split(rest, " | ")
		if len(cells) != len(columns) {
			t.Fatalf("%s: the rule %q has %d cells, want %d", rulesPage, rule, len(cells), len(columns))
		}
		for i, column := range columns {
			names := findAll("`([^`]+)`", cells[i])
			if len(names) == 0 && cells[i] != "none" {
				t.Errorf("%s: the rule %q names no %s", rulesPage, rule, column.name)
			}
			for _, name := range names {
				if !column.exists(name) {
					t.Errorf("%s: the rule %q names the %s %q, which does not exist", rulesPage, rule, column.name, name)
				}
			}
		}
	}
}

// matchFilesIn returns a function that reports whether one of the folders has a file.
func (d *docs) matchFilesIn(folders ...string) func(string) bool {
	return func(file string) bool {
		return slices.ContainsFunc(folders, func(folder string) bool { return d.hasFile(path.Join(folder, file)) })
	}
}
