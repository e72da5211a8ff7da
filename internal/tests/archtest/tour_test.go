package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestFirstCommand checks that the first command in the README is the tour, and that the tour needs few packages. On a new machine, Go
// compiles all of them before the tour begins, and a driver alone can take a minute.
func TestFirstCommand(t *testing.T) {
	t.Parallel()
	const tour = "./cmd/rheo/tour"
	root := repositoryRoot(t)
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(readme), "```")
	if !strings.HasPrefix(block, "sh\ngo run "+tour+" ") {
		first, _, _ := strings.Cut(block, "```")
		t.Errorf("the README does not begin with `go run %s`, but with:\n%s", tour, first)
	}

	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", tour)
	cmd.Dir = root
	packages, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	allowed := []string{corePath, "go.etcd.io/bbolt", "golang.org/x/sys"}
	for pkg := range strings.FieldsSeq(string(packages)) {
		isStandard := !strings.Contains(firstElement(pkg), ".")
		if pkg == "net" || !isStandard && !inOne(pkg, allowed) {
			t.Errorf("the tour needs the package %s", pkg)
		}
	}
}
