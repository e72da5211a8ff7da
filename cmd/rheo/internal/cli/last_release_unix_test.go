//go:build unix

package cli

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestLastRelease checks that a program or script that follows the last release's manual keeps working: the release's
// examples must compile with the working tree, and the commands on its pages must parse. A failure is excused only by an
// entry under "Breaking changes" in the changelog. The release script updates testdata/last_release.txt.
func TestLastRelease(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	release := extractLastRelease(t)
	changelog := value(os.ReadFile(filepath.Join(docsRoot, "CHANGELOG.md")))(t)
	breaks := docpages.Parse("CHANGELOG.md", string(changelog)).Breaks
	const advice = `undo the change, or name it in bold under "Breaking changes" in CHANGELOG.md, with its upgrade step`

	for _, page := range docpages.Read(t, release) {
		for _, words := range listDocCommands(page) {
			command := "rheo " + strings.Join(words, " ")
			if err := checkDocCommand(words); err != nil && !mentionsBreak(command, breaks) {
				t.Errorf("the last release's %s has %q: %v; %s", page.Path, command, err, advice)
			}
		}
	}
	for _, failure := range compileExamples(t, filepath.Join(release, "examples")) {
		if !mentionsBreak(sourcePosition.ReplaceAllString(failure, ""), breaks) {
			t.Errorf("an example of the last release no longer compiles: %s; %s", failure, advice)
		}
	}
}

var sourcePosition = regexp.MustCompile(`^\S+\.go:\d+:\d+: `)

// mentionsBreak reports whether a text has all the words of one of the breaks. Words are compared because a compiler
// describes jobs.Table.Import as "type *jobs.Table[X] has no field or method Import".
func mentionsBreak(text string, breaks []string) bool {
	word := regexp.MustCompile(`[\w-]+`)
	words := word.FindAllString(text, -1)
	isMissing := func(w string) bool { return !slices.Contains(words, w) }
	return slices.ContainsFunc(breaks, func(name string) bool {
		return !slices.ContainsFunc(word.FindAllString(name, -1), isMissing)
	})
}

func TestOnlyListedBreaksAreExcused(t *testing.T) {
	t.Parallel()
	const changelog = "# Changelog\n\n## [Unreleased]\n\n### Breaking changes\n\n" +
		"- **`rheo switch` and\n  `jobs.Table.Import` are gone.** Use `rheo.InTx`.\n\n### Added\n\n- **`rheo trace`** is new.\n\n" +
		"## [0.1.0]\n\n### Breaking changes\n\n- **`rheo.Tail` has changed.**\n"
	breaks := docpages.Parse("CHANGELOG.md", changelog).Breaks
	for text, want := range map[string]bool{
		"rheo switch rows": true,
		"t.Import undefined (type *jobs.Table[pgx.Tx] has no field or method Import)": true,
		"t.Insert undefined (type *jobs.Table[pgx.Tx] has no field or method Insert)": false,
		"undefined: rheo.InTx": false,
		"rheo trace orders":    false,
		"undefined: rheo.Tail": false,
	} {
		if got := mentionsBreak(text, breaks); got != want {
			t.Errorf("%s: excused is %v, want %v", text, got, want)
		}
	}
	withoutBreaks := docpages.Parse("CHANGELOG.md", "# Changelog\n\n## [Unreleased]\n\n- **`rheo trace`** is new.\n")
	if mentionsBreak("rheo trace orders", withoutBreaks.Breaks) {
		t.Error("a changelog without breaking changes excuses one")
	}
}

// extractLastRelease returns a directory with the release's pages and examples.
func extractLastRelease(t *testing.T) string {
	t.Helper()
	commit := strings.TrimSpace(string(value(os.ReadFile("testdata/last_release.txt"))(t)))
	git := exec.CommandContext(t.Context(), "git", "-C", docsRoot, "archive", "--format=zip", commit, "*.md", "examples")
	git.Stderr = t.Output()
	archive, err := git.Output()
	if err != nil {
		t.Fatalf("cannot read the last release; in a shallow clone, run git fetch --unshallow: %v", err)
	}
	dir := t.TempDir()
	must(t, os.CopyFS(dir, value(zip.NewReader(bytes.NewReader(archive), int64(len(archive))))(t)))
	return dir
}

// compileExamples compiles the examples in dir and their tests, and returns the errors. An overlay puts them in the
// place of today's examples, so that they use the working tree and its build cache.
func compileExamples(t *testing.T, dir string) []string {
	t.Helper()
	place := value(filepath.Abs(filepath.Join(docsRoot, "examples")))(t)
	replace := make(map[string]string)
	for _, file := range listFiles(t, place) {
		replace[filepath.Join(place, file)] = "" // deletes the file
	}
	for _, file := range listFiles(t, dir) {
		replace[filepath.Join(place, file)] = filepath.Join(dir, file)
	}
	// Today's versions of the dependencies apply, as they do for a user who upgrades.
	delete(replace, filepath.Join(place, "go.mod"))
	delete(replace, filepath.Join(place, "go.sum"))
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	must(t, os.WriteFile(overlay, value(json.Marshal(struct{ Replace map[string]string }{replace}))(t), 0o600))

	if len(listCompileErrors(t, place, "-overlay", overlay)) == 0 {
		return nil
	}
	// Without -e, the compiler stops after ten errors. With it, no package comes from the build cache.
	return listCompileErrors(t, place, "-overlay", overlay, "-gcflags=-e")
}

// listCompileErrors compiles the packages below dir, and their tests.
func listCompileErrors(t *testing.T, dir string, flags ...string) (failures []string) {
	t.Helper()
	args := slices.Concat([]string{"list", "-e", "-export", "-test", "-deps", "-f", "{{with .Error}}{{.Err}}{{end}}"}, flags, []string{"./..."})
	list := exec.CommandContext(t.Context(), "go", args...)
	list.Dir = dir
	list.Stderr = t.Output()
	for line := range strings.Lines(string(value(list.Output())(t))) {
		isDetail := strings.HasPrefix(line, "#") || strings.HasPrefix(line, "\t") || line == "\n"
		if !isDetail {
			failures = append(failures, strings.TrimSpace(line))
		}
	}
	slices.Sort(failures)
	return slices.Compact(failures) // a package is compiled with and without its tests
}

func listFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, path)
		}
		return err
	}))
	return files
}
