package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// hiddenAssignments lists the variables that an if or a switch assigns before its condition, as in "if n += size; n > limit". A reader
// overlooks such a change. Declarations with := are fine, and so is the usual check of an error or of ok.
func hiddenAssignments(file *ast.File) (found []string) {
	for node := range ast.Preorder(file) {
		var before ast.Stmt
		switch s := node.(type) {
		case *ast.IfStmt:
			before = s.Init
		case *ast.SwitchStmt:
			before = s.Init
		}
		assignment, ok := before.(*ast.AssignStmt)
		if !ok || assignment.Tok == token.DEFINE {
			continue
		}
		last := types.ExprString(assignment.Lhs[len(assignment.Lhs)-1])
		isCheck := last == "ok" || strings.HasSuffix(strings.ToLower(last), "err")
		if !isCheck || len(assignment.Rhs) > 1 {
			found = append(found, last)
		}
	}
	return found
}

func TestNoAssignmentsInConditions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, source := range readSources(t, repositoryRoot(t)) {
		if source.Test {
			continue
		}
		for _, name := range hiddenAssignments(source.Syntax) {
			t.Errorf("%s assigns %s inside an if or a switch: give the assignment a line of its own", source.Path, name)
		}
	}
}

func TestHiddenAssignments(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]int{
		"if n += size; n > limit {}":              1,
		"switch s.next = find(); s.next {}":       1,
		"if a {} else if b = next(); b {}":        1,
		"if n, err = 0, read(); err != nil {}":    1,
		"if n := count(); n > limit {}":           0,
		"if s.rows, err = read(); err != nil {}":  0,
		"if value, ok = cache[key]; !ok {}":       0,
		"if call.err = run(); call.err != nil {}": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package x; func f() { "+code+" }", parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if got := hiddenAssignments(file); len(got) != want {
			t.Errorf("%s: found %v, want %d", code, got, want)
		}
	}
}
