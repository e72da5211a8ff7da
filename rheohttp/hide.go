package rheohttp

import (
	"net/url"
	"regexp"
	"strings"
)

// Many webhook URLs have a token in their path or query, and many error pages repeat the URL. People read these pages in logs and dead letters.
// A page may escape the URL, shorten it or change its case, so it is not enough to replace the path. Instead, each word is hidden that has a
// piece of a word of the URL. For https://example.com/hooks/s3cr3tT0ken:
//
//	Cannot POST %2Fhooks%2Fs3cr3tT0...   →   Cannot POST %***%***...

const (
	// A word of the URL is cut into pieces of longestPiece bytes. If it has fewer than shortestPiece, only the whole word counts, because
	// it would be in too many others.
	shortestPiece = 3
	longestPiece  = 6
)

var wordPattern = regexp.MustCompile(`[\pL\pN]+`)

// hideURL returns the text without the words that come from the path, the query or the login of the URL.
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
	query, _ := url.QueryUnescape(u.RawQuery) // if that fails, the service has only the raw form, too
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

// sendError is the error of a request that has got no reply.
type sendError struct {
	text  string // has nothing of the URL's path or query
	cause error
}

func (e *sendError) Error() string { return "webhook: " + e.text }

func (e *sendError) Unwrap() error { return e.cause }
