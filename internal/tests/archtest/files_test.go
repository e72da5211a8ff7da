package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

// packagesWithoutLeakCheck lists the directories that have tests but no TestMain that calls goleak.VerifyTestMain.
// The benchmarks are let off: the peers they measure leave goroutines behind.
func packagesWithoutLeakCheck(sources []sourceFile) []string {
	checked := map[string]bool{}
	for _, source := range sources {
		if dir := path.Dir(source.Path); source.Test && firstElement(dir) != "bench" {
			checked[dir] = checked[dir] || slices.ContainsFunc(source.Syntax.Decls, func(d ast.Decl) bool {
				f, ok := d.(*ast.FuncDecl)
				return ok && f.Recv == nil && f.Name.Name == "TestMain" && mentions(f, "goleak", "VerifyTestMain")
			})
		}
	}
	var missing []string
	for dir, ok := range checked {
		if !ok {
			missing = append(missing, dir)
		}
	}
	slices.Sort(missing)
	return missing
}

func TestTestMains(t *testing.T) {
	t.Parallel()
	for _, dir := range packagesWithoutLeakCheck(readSources(t, repositoryRoot(t))) {
		t.Errorf("%s has tests but no TestMain that calls goleak.VerifyTestMain", dir)
	}
}

// sleepers lists the test files that sleep in real time. A file that imports testing/synctest may call time.Sleep,
// since in its bubbles nobody waits; golangci-lint's forbidigo sees to code that is no test.
func sleepers(t *testing.T, sources []sourceFile) []string {
	t.Helper()
	var found []string
	for _, source := range sources {
		if !source.Test || firstElement(source.Path) == "cmd" || slices.Contains(source.imports(t), "testing/synctest") {
			continue
		}
		if mentions(source.Syntax, "time", "Sleep") {
			found = append(found, source.Path)
		}
	}
	return found
}

func TestNoRealSleep(t *testing.T) {
	t.Parallel()
	for _, file := range sleepers(t, readSources(t, repositoryRoot(t))) {
		t.Errorf("%s calls time.Sleep: wait for the condition itself, or use testing/synctest", file)
	}
}

func TestFileRules(t *testing.T) {
	t.Parallel()
	parse := func(file, code string) sourceFile {
		t.Helper()
		syntax, err := parser.ParseFile(token.NewFileSet(), file, "package x\n"+code, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		return sourceFile{Path: file, Test: strings.HasSuffix(file, "_test.go"), Syntax: syntax}
	}
	sources := []sourceFile{
		parse("good/main_test.go", `func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }`),
		parse("good/sleep_test.go", `import "testing/synctest"; func TestX() { synctest.Test(); time.Sleep(1) }`),
		parse("plain/plain.go", `func F() { time.Sleep(1) }`),
		parse("lax/lax_test.go", `func TestMain(m *testing.M) { os.Exit(m.Run()) }`),
		parse("none/none_test.go", `func TestX() { time.Sleep(1); goleak.VerifyTestMain(nil) }`),
		parse("bench/bench_test.go", `func BenchmarkX() {}`),
		parse("cmd/rheo/cmd_test.go", `func TestMain(m *testing.M) { goleak.VerifyTestMain(m); time.Sleep(1) }`),
	}
	if got, want := packagesWithoutLeakCheck(sources), []string{"lax", "none"}; !slices.Equal(got, want) {
		t.Errorf("without leak check: %v, want %v", got, want)
	}
	if got, want := sleepers(t, sources), []string{"none/none_test.go"}; !slices.Equal(got, want) {
		t.Errorf("sleepers: %v, want %v", got, want)
	}
}
