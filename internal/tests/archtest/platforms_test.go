package archtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestOtherPlatforms type-checks the libraries and the command for platforms on which no test runs: one with 32 bits,
// and the two other operating systems. That takes seconds, because it skips the dependencies' function bodies, whereas
// compiling them takes minutes. make test-all does that too, with .ci/cross-compile.
func TestOtherPlatforms(t *testing.T) {
	tier.Ordinary(t)
	tier.NoRace(t)
	t.Parallel()
	for _, platform := range []string{"linux/arm", "darwin/arm64", "windows/amd64"} {
		system, architecture, _ := strings.Cut(platform, "/")
		checker := &platformChecker{
			files:   token.NewFileSet(),
			sizes:   types.SizesFor("gc", architecture),
			checked: map[string]*types.Package{"unsafe": types.Unsafe},
		}
		for _, listed := range listReleasedPackages(t, system, architecture) {
			if err := checker.check(listed); err != nil {
				t.Errorf("%s: %v", platform, err)
				break
			}
		}
	}
}

// listedPackage is a part of what go list says about a package.
type listedPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	ImportMap  map[string]string
}

// listReleasedPackages returns the packages of the libraries and the command, and their dependencies. Each package comes
// after those that it imports.
func listReleasedPackages(t *testing.T, system, architecture string) (packages []listedPackage) {
	t.Helper()
	root := repositoryRoot(t)
	list := func(args ...string) []byte {
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
		cmd.Dir = root
		cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+architecture, "CGO_ENABLED=0", "GOWORK=")
		cmd.Stderr = t.Output()
		output, err := cmd.Output()
		if err != nil {
			t.Fatalf("go list for %s/%s: %v", system, architecture, err)
		}
		return output
	}
	args := []string{"-deps", "-json=ImportPath,Dir,GoFiles,ImportMap"}
	for name := range strings.FieldsSeq(string(list("-e", "work"))) {
		if !inOne(name, []string{corePath + "/examples", corePath + "/internal/tests"}) { // the test harnesses need Unix
			args = append(args, name)
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(list(args...)))
	for decoder.More() {
		var listed listedPackage
		if err := decoder.Decode(&listed); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, listed)
	}
	return packages
}

// platformChecker type-checks the packages of one platform.
type platformChecker struct {
	files   *token.FileSet
	sizes   types.Sizes
	checked map[string]*types.Package // by import path
}

// check type-checks a package whose imports have been checked.
func (c *platformChecker) check(listed listedPackage) error {
	if c.checked[listed.ImportPath] != nil {
		return nil
	}
	var syntax []*ast.File
	for _, name := range listed.GoFiles {
		file, err := parser.ParseFile(c.files, filepath.Join(listed.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		syntax = append(syntax, file)
	}
	config := types.Config{
		Importer:         packageImporter{c.checked, listed.ImportMap},
		Sizes:            c.sizes,
		IgnoreFuncBodies: !inOne(listed.ImportPath, []string{corePath}),
	}
	checked, err := config.Check(listed.ImportPath, c.files, syntax, nil)
	c.checked[listed.ImportPath] = checked
	return err
}

// packageImporter resolves the imports of one package.
type packageImporter struct {
	checked  map[string]*types.Package
	vendored map[string]string // the real paths of the packages that the standard library vendors
}

func (i packageImporter) Import(path string) (*types.Package, error) {
	if vendored, ok := i.vendored[path]; ok {
		path = vendored
	}
	if i.checked[path] == nil {
		return nil, fmt.Errorf("go list has left out %s", path)
	}
	return i.checked[path], nil
}
