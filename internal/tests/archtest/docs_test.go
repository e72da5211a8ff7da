package archtest

import (
	"go/ast"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestDocs compares the pages with the repository. The tests of the command line tool run the commands of the pages.
// docs/design/repository.md has the rules.
func TestDocs(t *testing.T) {
	tier.Ordinary(t)
	root := repositoryRoot(t)
	d := &docs{root: root, pages: docpages.Read(t, root), sources: readSources(t, root)}
	t.Run("links", d.checkLinks)
	t.Run("index", d.checkIndex)
	t.Run("code", d.checkCode)
	t.Run("tools", d.checkTools)
	t.Run("names", d.checkNames)
	t.Run("words", d.checkWords)
	t.Run("options", d.checkOptions)
	t.Run("messages", d.checkMessages)
	t.Run("rules", d.checkRules)
}

type docs struct {
	root    string
	pages   []docpages.Page
	sources []sourceFile
}

func (d *docs) readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(d.root, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (d *docs) hasFile(file string) bool {
	_, err := os.Stat(filepath.Join(d.root, file))
	return err == nil
}

// findAll returns the first group of each match.
func findAll(pattern, text string) []string {
	var found []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// checkLinks checks links to files and headings. It needs no network, so it leaves out links to other sites.
func (d *docs) checkLinks(t *testing.T) {
	punctuation := regexp.MustCompile(`[^\p{L}\d_ -]`)
	anchors := map[string]bool{}
	for _, page := range d.pages {
		for _, heading := range findAll(`(?m)^#+ (.*)`, page.Prose) {
			anchors[page.Path+"#"+strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")] = true
		}
	}
	for _, page := range d.pages {
		for _, link := range findAll(`(?:\]\(|(?:src|srcset|href)=")([^\s)":]+)[)"]`, page.Prose) {
			file, anchor, hasAnchor := strings.Cut(link, "#")
			target := page.Path
			if file != "" {
				target = path.Join(path.Dir(page.Path), file)
			}
			if !d.hasFile(target) || hasAnchor && !anchors[target+"#"+anchor] {
				t.Errorf("%s has a link to %s, which does not exist", page.Path, link)
			}
		}
	}
}

func (d *docs) checkIndex(t *testing.T) {
	for _, page := range d.pages {
		file, ok := strings.CutPrefix(page.Path, "docs/")
		if ok && file != "README.md" && !strings.Contains(d.readFile(t, "docs/README.md"), "]("+file+")") {
			t.Errorf("nobody can find %s: add a link to docs/README.md", page.Path)
		}
	}
}

func (d *docs) checkCode(t *testing.T) {
	tested := d.readTestedCode(t)
	for _, page := range d.pages {
		for _, block := range page.Blocks {
			excerpt := docpages.NewText(block.Text)
			if block.Language == "go" && !slices.ContainsFunc(tested, func(code docpages.Text) bool { return code.HasExcerpt(excerpt) }) {
				t.Errorf("%s:%d: no test runs this Go code. Put the same lines into a package with tests, such as examples/guides, and call "+
					"them from a test. An Example counts only if it has an Output. Spaces and empty lines may differ, and a line \"...\" on "+
					"the page stands for lines that it leaves out.", page.Path, block.Line)
			}
		}
	}
}

// readTestedCode returns the files of the packages that have tests, without the examples that go test only compiles.
func (d *docs) readTestedCode(t *testing.T) []docpages.Text {
	t.Helper()
	hasTests := map[string]bool{}
	for _, source := range d.sources {
		if source.Test {
			hasTests[path.Dir(source.Path)] = true
		}
	}
	var files []docpages.Text
	for _, source := range d.sources {
		if !hasTests[path.Dir(source.Path)] {
			continue
		}
		code := d.readFile(t, source.Path)
		for _, decl := range slices.Backward(source.Syntax.Decls) {
			f, ok := decl.(*ast.FuncDecl)
			start, end := decl.Pos()-source.Syntax.FileStart, decl.End()-source.Syntax.FileStart
			if ok && strings.HasPrefix(f.Name.Name, "Example") && !strings.Contains(strings.ToLower(code[start:end]), "output:") {
				code = code[:start] + code[end:]
			}
		}
		files = append(files, docpages.NewText(code))
	}
	return files
}

// checkTools checks that the targets and packages exist that the pages pass to make and go.
func (d *docs) checkTools(t *testing.T) {
	makefile := d.readFile(t, "Makefile")
	goCommand := regexp.MustCompile(`(?m)^(?:cd (\S+) && )?(?:\w+=\S+ )*go (?:run|test|install|build) (?:.*? )??(\./[\w/-]+)`)
	for _, page := range d.pages {
		commands := strings.Join(page.CommandsAndSpans(), "\n")
		for _, target := range findAll(`(?m)^(?:\w+=\S+ )*make ([a-z][a-z-]*)`, commands) {
			if !strings.Contains(makefile, "\n"+target+":") {
				t.Errorf("%s: the Makefile has no target %s", page.Path, target)
			}
		}
		dirs := findAll(regexp.QuoteMeta(corePath)+`/([a-z/]+)`, commands)
		for _, match := range goCommand.FindAllStringSubmatch(commands, -1) {
			dirs = append(dirs, path.Join(match[1], match[2]))
		}
		for _, dir := range findAll(`(?m)^measure (\./\S+)`, commands) { // docs/benchmarks.md defines measure
			dirs = append(dirs, path.Join("bench", dir))
		}
		for _, dir := range dirs {
			if !d.hasFile(dir) {
				t.Errorf("%s: there is no package %s; commands begin in the root of the repository", page.Path, dir)
			}
		}
	}
}

func TestExcerpts(t *testing.T) {
	t.Parallel()
	code := docpages.NewText("a  := 1\n\n\tb := 22\nc()\n")
	for excerpt, want := range map[string]bool{
		"a := 1\nb := 22":  true,
		"a := 1\n...\nc()": true,
		"a := 1\nc()":      false,
		"c()\n...\na := 1": false,
		"b := 2":           false,
	} {
		if got := code.HasExcerpt(docpages.NewText(excerpt)); got != want {
			t.Errorf("HasExcerpt(%q) = %t", excerpt, got)
		}
	}
}

func TestCommandsOfPage(t *testing.T) {
	t.Parallel()
	page := docpages.Parse("a.md", "`a`\n```sh\n# b\nc \\\nd # e\n```\n```go\nf\n```\n```console\n$ g\nh\n```\n")
	if got, want := page.Commands(), []docpages.Command{{Text: "c d"}, {Text: "g", Output: "h\n"}}; !slices.Equal(got, want) {
		t.Errorf("commands %q, want %q", got, want)
	}
	if got := page.Spans(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("spans %q", got)
	}
}
