package archtest

import (
	"go/ast"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestEachTestRunsOnce checks that make test and the rest of make test-all together run each test, and none twice. It asks
// .ci/test-module for its calls of go test, and tries their patterns on the name of each test in the repository.
func TestEachTestRunsOnce(t *testing.T) {
	t.Parallel()
	root := repositoryRoot(t)
	var modules []string
	for _, file := range findFiles(t, root, func(name string) bool { return name == "go.mod" }) {
		modules = append(modules, path.Dir(file))
	}
	tests := listTests(readSources(t, root))
	for _, race := range []string{"", "1"} {
		calls := make(map[string][]testCall)
		for _, module := range modules {
			calls[module] = append(listCalls(t, root, module, "basic", race), listCalls(t, root, module, "rest", race)...)
		}
		for dir, names := range tests {
			module := dir
			for !slices.Contains(modules, module) {
				module = path.Dir(module)
			}
			for _, name := range names {
				if subtest, runs := countRuns(calls[module], dir, name); runs != 1 {
					t.Errorf("with RACE=%s, %s of %s runs %d times; correct .ci/test-module", race, subtest, dir, runs)
				}
			}
		}
	}
}

// listTests returns the names of the functions that go test runs, by directory.
func listTests(sources []sourceFile) map[string][]string {
	isTest := regexp.MustCompile(`^(Test|Fuzz|Example)`)
	tests := make(map[string][]string)
	for _, source := range sources {
		for _, declaration := range source.Syntax.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if ok && source.Test && f.Recv == nil && isTest.MatchString(f.Name.Name) && f.Name.Name != "TestMain" {
				dir := path.Dir(source.Path)
				tests[dir] = append(tests[dir], f.Name.Name)
			}
		}
	}
	return tests
}

// countRuns returns how many calls run a test. The patterns divide some tests by their subtests, so it tries a subtest of each kind, and
// returns the first that does not run once.
func countRuns(calls []testCall, dir, test string) (subtest string, runs int) {
	for _, subtests := range []string{"other/other", "log/other", "one_at_a_time/other", "mattn/log", "mattn/other", "modernc/log"} {
		subtest = test + "/" + subtests
		runs = 0
		for _, call := range calls {
			if call.hasPackage(dir) && call.run.matches(subtest) && !call.skip.matches(subtest) {
				runs++
			}
		}
		if runs != 1 {
			break
		}
	}
	return subtest, runs
}

// testCall is a call of go test in a module.
type testCall struct {
	module    string
	run, skip testPattern
	arguments []string
}

func listCalls(t *testing.T, root, module, part, race string) (calls []testCall) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", filepath.Join(root, ".ci", "test-module"))
	cmd.Dir = filepath.Join(root, module)
	cmd.Env = append(os.Environ(), "LIST=1", "ROOT="+root, "MODULE="+module, "PART="+part, "RACE="+race)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("listing the %s tests of %s: %v", part, module, err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(line, "\t")
		calls = append(calls, testCall{module, parsePattern(fields[0]), parsePattern(fields[1]), strings.Fields(fields[2])})
	}
	return calls
}

func (c testCall) hasPackage(dir string) bool {
	return slices.ContainsFunc(c.arguments, func(argument string) bool { return argument == "./..." || path.Join(c.module, argument) == dir })
}

// testPattern is the value of -run or -skip. It has alternatives, and each of them has an expression for each level of a name.
type testPattern [][]*regexp.Regexp

func parsePattern(text string) (pattern testPattern) {
	for _, alternative := range splitOutsideParentheses(text, '|') {
		var levels []*regexp.Regexp
		for _, level := range splitOutsideParentheses(alternative, '/') {
			levels = append(levels, regexp.MustCompile(level))
		}
		pattern = append(pattern, levels)
	}
	return pattern
}

func splitOutsideParentheses(text string, separator rune) (parts []string) {
	depth := 0
	start := 0
	for i, c := range text {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == separator && depth == 0:
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return append(parts, text[start:])
}

// matches needs a name with at least as many levels as the pattern has.
func (p testPattern) matches(name string) bool {
	names := strings.Split(name, "/")
	return slices.ContainsFunc(p, func(levels []*regexp.Regexp) bool {
		for i, level := range levels {
			if !level.MatchString(names[i]) {
				return false
			}
		}
		return true
	})
}
