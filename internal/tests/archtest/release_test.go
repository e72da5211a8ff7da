package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// sandbox is a small repository with our release scripts, a core and one store. It has released v0.1.0 and has no tags.
type sandbox struct {
	*testing.T
	dir string
}

func newSandbox(t *testing.T) sandbox {
	t.Helper()
	s := sandbox{t, t.TempDir()}
	for _, file := range []string{".ci/release", ".ci/release-common", ".ci/pins", ".ci/each-module"} {
		content, err := os.ReadFile(filepath.Join(repositoryRoot(t), file))
		if err != nil {
			t.Fatal(err)
		}
		s.writeFile(file, string(content))
	}
	s.writeFile("go.work", "go 1.25.0\nuse .\nuse ./store/newstore\n")
	s.writeFile("go.mod", "module example.com/core\ngo 1.25.0\n")
	s.writeFile("core.go", "package core\ntype Store interface{ Append() }\n")
	s.writeFile("store/newstore/go.mod", "module example.com/core/store/newstore\ngo 1.25.0\n")
	s.writeFile("store/newstore/store.go", "package newstore\nfunc New() {}\n")
	s.writeFile("CHANGELOG.md", "## [Unreleased]\nNews.\n## [0.1.0] - 2026-01-01\n")
	s.writeFile("UPGRADING.md", "## [Unreleased]\n")
	s.expectSuccess("git init && git config user.name test && git config user.email test@example.com")
	return s
}

func (s sandbox) writeFile(name, content string) {
	s.Helper()
	file := filepath.Join(s.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		s.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		s.Fatal(err)
	}
}

func (s sandbox) runShell(command string) (string, error) {
	// In a git hook, these variables point to the real repository.
	cmd := exec.CommandContext(s.Context(), "bash", "-c", "unset GOWORK $(git rev-parse --local-env-vars); "+command)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s sandbox) expectSuccess(command string) {
	s.Helper()
	if out, err := s.runShell(command); err != nil {
		s.Fatalf("%s: %v\n%s", command, err, out)
	}
}

func (s sandbox) expectFailure(command, message string) {
	s.Helper()
	if out, err := s.runShell(command); err == nil || !strings.Contains(out, message) {
		s.Fatalf("%s: error %v, want a failure with %q; output:\n%s", command, err, message, out)
	}
}

func TestReleaseRefusesMistakes(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newSandbox(t)
	s.expectFailure("bash .ci/release 0.2", "name a version")
	s.expectFailure("bash .ci/release v0.1.0", "higher than v0.1.0")
	s.expectFailure("bash .ci/release v0.0.9", "higher than v0.1.0")
	s.expectFailure("bash .ci/release v0.2.0", "commit or remove your changes")
	s.expectSuccess("git add . && git commit -m first && git tag store/newstore/v0.2.0")
	s.expectFailure("bash .ci/release v0.2.0", "the tag store/newstore/v0.2.0 exists")
	s.writeFile("Makefile", "api:\n\t@echo an example no longer compiles; false\n")
	s.expectFailure("git add . && git commit -m break && bash .ci/release v0.3.0", "an example no longer compiles")
}

func TestPins(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const check, move, commit = "bash .ci/pins check", "bash .ci/pins move", "git add . && git commit -m work && "
	s := newSandbox(t)
	s.writeFile("store/newstore/go.mod", "module example.com/core/store/newstore\ngo 1.25.0\nrequire example.com/core v0.0.0\nreplace example.com/core => ../..\n")
	s.writeFile("store/newstore/store.go", "package newstore\nimport _ \"example.com/core\"\n")
	s.expectFailure(commit+check, "v0.0.0, which is no commit")
	s.expectSuccess(move + " && " + check + " && git grep -E 'core v0.1.1-0.[0-9]{14}-[0-9a-f]{12}$' HEAD~ store")

	s.writeFile("core_test.go", "package core\n")
	s.writeFile("store/newstore/more.go", "package newstore\n")
	s.expectSuccess(commit + check) // no other module needs these

	s.writeFile("more.go", "package core\n")
	s.expectFailure(commit+check, "lacks changes in these files:\n\nmore.go\n")
	s.expectSuccess(move + " && " + check)
	s.expectFailure("git reset --soft HEAD~2 && git commit -m squashed && "+check, "no commit in this history")
}
