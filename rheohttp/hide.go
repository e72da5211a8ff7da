package rheohttp

import (
	"net/url"
	"regexp"
	"strings"
)

// Webhook URLs often contain a token in their path or query, and error pages often echo the URL, which would leak the
// token into logs and dead letters. A page may escape, truncate or change the case of the URL, so replacing exact
// matches is not enough. Instead, we mask every word that contains a piece of a word from the URL. For
// https://example.com/hooks/s3cr3tT0ken:
//
//	Cannot POST %2Fhooks%2Fs3cr3tT0...   →   Cannot POST %***%***...

const (
	// Each word of the URL is cut into overlapping pieces of up to longestPiece bytes. A word shorter than
	// shortestPiece matches only whole words, because it would occur inside too many others.
	shortestPiece = 3
	longestPiece  = 6
)

var wordPattern = regexp.MustCompile(`[\pL\pN]+`)

// hideURL masks the words in text that appear to come from the URL's path, query or credentials.
func hideURL(text string, u *url.URL) string {
	pieces := listPieces(u)
	return wordPattern.ReplaceAllStringFunc(text, func(word string) string {
		if hasPiece(strings.ToLower(word), pieces) {
			return "***"
		}
		return word
	})
}

func listPieces(u *url.URL) map[string]bool {
	password, _ := u.User.Password()
	query, _ := url.QueryUnescape(u.RawQuery) // if it can't be unescaped, only the raw form can leak
	private := strings.Join([]string{u.Path, u.EscapedPath(), query, u.RawQuery, u.User.Username(), password}, " ")
	pieces := make(map[string]bool)
	for _, word := range wordPattern.FindAllString(strings.ToLower(private), -1) {
		size := min(len(word), longestPiece)
		for start := 0; start+size <= len(word); start++ {
			pieces[word[start:start+size]] = true
		}
	}
	return pieces
}

func hasPiece(word string, pieces map[string]bool) bool {
	for size := shortestPiece; size <= longestPiece; size++ {
		for start := 0; start+size <= len(word); start++ {
			if pieces[word[start:start+size]] {
				return true
			}
		}
	}
	return pieces[word]
}

// sendError is returned for a request that got no response.
type sendError struct {
	text  string // with the URL masked by hideURL
	cause error
}

func (e *sendError) Error() string { return "webhook: " + e.text }

func (e *sendError) Unwrap() error { return e.cause }
