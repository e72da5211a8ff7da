package archtest

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	goName   = regexp.MustCompile(`^[*&]?([A-Z][a-z]\w*)(?:$|[({:])`)
	flagName = regexp.MustCompile(`^--([a-z][a-z-]*)`)
	fileName = regexp.MustCompile(`^[\w./*-]+\.(?:go|lua|md|html)$`)
	word     = regexp.MustCompile(`\w+(?:-\w+)*`)
)

// checkWords checks the Go names, flags and files that a page names alone, such as `MaxAge`, `--since` and `store/ledger`.
func (d *docs) checkWords(t *testing.T) {
	words, files := d.listWords(t), findFiles(t, d.root, func(string) bool { return true })
	for _, page := range d.pages {
		for _, span := range page.Spans() {
			// These pages name the types and functions of other libraries.
			isForeign := strings.Contains(page.Path, "/from-") || page.Path == "docs/comparison.md"
			name := goName.FindStringSubmatch(span)
			if name == nil {
				name = flagName.FindStringSubmatch(span)
			}
			if len(name) > 1 && !words[name[1]] && !isForeign || d.isMissingFile(span, files) {
				t.Errorf("%s names %s, which does not exist; if it belongs to another library, begin it with its package", page.Path, span)
			}
		}
	}
}

// listWords returns the words of the code and of embedded files, without those of Go's comments.
func (d *docs) listWords(t *testing.T) map[string]bool {
	t.Helper()
	words := map[string]bool{}
	add := func(text string) {
		for _, w := range word.FindAllString(text, -1) {
			words[w] = true
		}
	}
	for _, source := range d.sources {
		for n := range ast.Preorder(source.Syntax) {
			switch n := n.(type) {
			case *ast.Ident:
				words[n.Name] = true
			case *ast.BasicLit:
				add(n.Value)
			}
		}
	}
	for _, file := range findFiles(t, d.root, func(name string) bool { return slices.Contains([]string{".yml", ".yaml", ".html"}, path.Ext(name)) }) {
		add(d.readFile(t, file))
	}
	for _, page := range d.pages {
		for _, block := range page.Blocks {
			if block.Language == "yaml" { // such as the names of alerts
				add(block.Text)
			}
		}
	}
	return words
}

// isMissingFile reports whether the span is a path from the root, or the end of the path of a source file, and nothing matches it.
func (d *docs) isMissingFile(span string, files []string) bool {
	first, _, hasFolder := strings.Cut(span, "/")
	fromRoot := hasFolder && first != "" && first != "." && first != ".." && d.hasFile(first) && !strings.ContainsAny(span, " <")
	if !fromRoot && !fileName.MatchString(span) || d.hasFile(span) {
		return false
	}
	elements := strings.Count(span, "/") + 1
	return !slices.ContainsFunc(files, func(file string) bool {
		parts := strings.Split(file, "/")
		matches, _ := path.Match(span, path.Join(parts[max(0, len(parts)-elements):]...))
		return matches
	})
}
