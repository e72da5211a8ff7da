// Package docpages parses the repository's Markdown pages, for the tests that keep them accurate. The rules are in
// docs/design/repository.md.
package docpages

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Page is a Markdown file.
type Page struct {
	Path   string // slash-separated, relative to the root
	Prose  string // the text without its code blocks
	Blocks []Block
	// Breaks lists the names and commands that the changelog declares broken since the last release.
	Breaks []string
}

// Block is a fenced code block.
type Block struct {
	Language string
	Line     int // line number of the opening fence
	Text     string
}

// Command is a shell command.
type Command struct {
	Text   string // without its comment
	Output string // the output that the page shows, if any
}

// Read returns the pages in the repository's root and under docs.
func Read(tb testing.TB, root string) []Page {
	tb.Helper()
	var pages []Page
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		files, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil || len(files) == 0 {
			tb.Fatalf("%s has no %s: %v", root, pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(filepath.Join(root, file))
			if err != nil {
				tb.Fatal(err)
			}
			pages = append(pages, Parse(file, string(text)))
		}
	}
	return pages
}

var (
	fencedBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?\n) *```$")
	codeSpan    = regexp.MustCompile("`([^`]+)`")
	boldStart   = regexp.MustCompile(`(?ms)^- \*\*.*?\*\*`)
	comment     = regexp.MustCompile(`(^|\s)# .*`)
)

// Parse separates a page's code blocks from its prose.
func Parse(path, text string) Page {
	page := Page{Path: path, Prose: fencedBlock.ReplaceAllString(text, "")}
	if path == "CHANGELOG.md" {
		page.cutBreaks()
	}
	for _, at := range fencedBlock.FindAllStringSubmatchIndex(text, -1) {
		page.Blocks = append(page.Blocks, Block{
			Language: text[at[2]:at[3]], Line: 1 + strings.Count(text[:at[0]], "\n"), Text: text[at[4]:at[5]],
		})
	}
	return page
}

// cutBreaks removes the bold start of each entry under "Breaking changes" from the prose, because the names in it may no
// longer exist. It keeps those of the section "Unreleased" in p.Breaks.
func (p *Page) cutBreaks() {
	var prose strings.Builder
	isUnreleased := false
	for part := range strings.SplitAfterSeq(p.Prose, "\n##") {
		if strings.HasPrefix(part, " ") { // the heading of a release
			isUnreleased = strings.HasPrefix(part, " [Unreleased]")
		}
		if strings.HasPrefix(part, "# Breaking changes\n") {
			if isUnreleased {
				p.Breaks = Page{Prose: strings.Join(boldStart.FindAllString(part, -1), "")}.Spans()
			}
			part = boldStart.ReplaceAllString(part, "")
		}
		prose.WriteString(part)
	}
	p.Prose = prose.String()
}

// Spans returns the page's inline code spans.
func (p Page) Spans() []string {
	var spans []string
	for _, match := range codeSpan.FindAllStringSubmatch(p.Prose, -1) {
		spans = append(spans, strings.Join(strings.Fields(match[1]), " "))
	}
	return spans
}

// Commands returns every line of the "sh" blocks, and the lines that start with "$ " in other blocks. Only commands in
// "console" blocks have output.
func (p Page) Commands() []Command {
	var commands []Command
	for _, block := range p.Blocks {
		first := len(commands)
		for line := range strings.Lines(strings.ReplaceAll(block.Text, "\\\n", "")) {
			text, hasPrompt := strings.CutPrefix(strings.TrimSpace(line), "$ ")
			text = strings.TrimSpace(comment.ReplaceAllString(text, ""))
			switch {
			case hasPrompt || block.Language == "sh" && text != "":
				commands = append(commands, Command{Text: text})
			case block.Language == "console" && len(commands) > first:
				commands[len(commands)-1].Output += line
			}
		}
	}
	return commands
}

// CommandsAndSpans returns everything on the page that could be a command.
func (p Page) CommandsAndSpans() []string {
	texts := p.Spans()
	for _, command := range p.Commands() {
		texts = append(texts, command.Text)
	}
	return texts
}

// Text is normalized text, without indentation, alignment, blank lines or linter directives. Each line has a newline on
// both sides.
type Text string

// NewText prepares code or output for [Text.HasExcerpt].
func NewText(s string) Text {
	var text strings.Builder
	for line := range strings.Lines(s) {
		line, _, _ = strings.Cut(line, "//nolint:")
		if words := strings.Fields(line); len(words) > 0 {
			text.WriteString("\n" + strings.Join(words, " ") + "\n")
		}
	}
	return Text(text.String())
}

// HasExcerpt reports whether the excerpt's lines appear consecutively in t. The line "..." matches any number of lines.
func (t Text) HasExcerpt(excerpt Text) bool {
	rest := string(t)
	found := false
	for part := range strings.SplitSeq(string(excerpt), "\n...\n") {
		_, rest, found = strings.Cut(rest, part)
		if !found {
			break
		}
	}
	return found
}
