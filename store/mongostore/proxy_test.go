package mongostore_test

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// fate says what the proxy does with a command.
type fate int

const (
	pass        fate = iota
	loseReply        // run the command, and cut the connection before the reply
	loseRequest      // cut the connection before the command
)

// proxy is between a client and the server. It reads only the frame of the protocol: each message begins with its length, and
// each request has one reply.
type proxy struct {
	server   *url.URL
	listener net.Listener
	running  sync.WaitGroup

	mu          sync.Mutex
	connections map[net.Conn]struct{}
	counts      map[string]int
	decide      func(command string) fate
	onRequest   func(command string, body bson.Raw)
	onReply     func(body bson.Raw)
	editReply   func(body bson.D) bson.D
}

// newProxy starts a proxy to the server that the tests share.
func newProxy(tb testing.TB) *proxy {
	tb.Helper()
	return newProxyTo(tb, testservers.Mongo(tb))
}

func newProxyTo(tb testing.TB, uri string) *proxy {
	tb.Helper()
	server, err := url.Parse(uri)
	if err != nil || server.Scheme != "mongodb" || strings.Contains(server.Host, ",") || server.Query().Has("tls") || server.Query().Has("ssl") {
		tb.Skip("the proxy needs the URL of one server, without TLS")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	p := &proxy{
		server: server, listener: listener, connections: make(map[net.Conn]struct{}), counts: make(map[string]int),
	}
	p.running.Go(p.accept)
	tb.Cleanup(func() {
		_ = listener.Close() // this ends accept
		p.closeConnections()
		p.running.Wait()
	})
	return p
}

// url returns the URL of the server, led through the proxy.
func (p *proxy) url() string {
	u, q := *p.server, p.server.Query()
	q.Del("replicaSet")
	q.Set("directConnection", "true")
	q.Set("serverMonitoringMode", "poll") // otherwise one request has many replies
	u.Host, u.RawQuery = p.listener.Addr().String(), q.Encode()
	return u.String()
}

// setFate calls decide for each command from now on. If decide is nil, all commands pass.
func (p *proxy) setFate(decide func(command string) fate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.decide = decide
}

// watchRequests calls f with each command from now on.
func (p *proxy) watchRequests(f func(command string, body bson.Raw)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onRequest = f
}

// watchReplies calls f with each reply from now on.
func (p *proxy) watchReplies(f func(body bson.Raw)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onReply = f
}

// editReplies changes the body of each reply from now on.
func (p *proxy) editReplies(change func(body bson.D) bson.D) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.editReply = change
}

// takeCounts returns how often each command was sent since the last call.
func (p *proxy) takeCounts() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := maps.Clone(p.counts)
	clear(p.counts)
	return counts
}

func (p *proxy) closeConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.connections {
		_ = c.Close()
	}
}

func (p *proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.running.Go(func() { p.serve(client) })
	}
}

// serve passes on the messages of one connection.
func (p *proxy) serve(client net.Conn) {
	defer client.Close()
	upstream, err := net.Dial("tcp", net.JoinHostPort(p.server.Hostname(), cmp.Or(p.server.Port(), "27017")))
	if err != nil {
		return
	}
	defer upstream.Close()
	p.mu.Lock()
	p.connections[client], p.connections[upstream] = struct{}{}, struct{}{}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.connections, client)
		delete(p.connections, upstream)
	}()
	for {
		request, err := readMessage(client)
		if err != nil {
			return
		}
		fate := p.noteRequest(request)
		if fate == loseRequest {
			return
		}
		if _, err := upstream.Write(request); err != nil {
			return
		}
		reply, err := readMessage(upstream)
		if err != nil || fate == loseReply {
			return
		}
		if _, err := client.Write(p.noteReply(reply)); err != nil {
			return
		}
	}
}

// noteRequest counts a command and returns its fate. It ignores the commands with which the driver itself watches the server.
func (p *proxy) noteRequest(request []byte) fate {
	command, body := parseMessage(request)
	switch command {
	case "", "hello", "isMaster", "ismaster", "endSessions":
		return pass
	}
	p.mu.Lock()
	p.counts[command]++
	if p.onRequest != nil {
		p.onRequest(command, body)
	}
	decide := p.decide
	p.mu.Unlock()
	if decide == nil {
		return pass
	}
	return decide(command)
}

// noteReply returns the reply as the client gets it.
func (p *proxy) noteReply(reply []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, body := parseMessage(reply); p.onReply != nil && body != nil {
		p.onReply(body)
	}
	if p.editReply != nil {
		return editBody(reply, p.editReply)
	}
	return reply
}

const headerBytes = 16

func readMessage(r io.Reader) ([]byte, error) {
	const largest = 64 << 20
	header := make([]byte, headerBytes)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	n := int(binary.LittleEndian.Uint32(header))
	if n < headerBytes || n > largest {
		return nil, errors.New("this is not a message")
	}
	message := make([]byte, n)
	copy(message, header)
	_, err := io.ReadFull(r, message[headerBytes:])
	return message, err
}

// parseMessage returns the body of a request or a reply, and its first field. In a request this is the name of the command. It
// returns nothing for messages in the old form, with which a connection begins.
func parseMessage(message []byte) (command string, body bson.Raw) {
	at := bodyOffset(message)
	if at == 0 || isOldReply(message) {
		return "", nil
	}
	n := int(binary.LittleEndian.Uint32(message[at:]))
	if n > len(message)-at {
		return "", nil
	}
	body = bson.Raw(message[at:][:n])
	elements, err := body.Elements()
	if err != nil || len(elements) == 0 {
		return "", nil
	}
	return elements[0].Key(), body
}

func isOldReply(message []byte) bool { return binary.LittleEndian.Uint32(message[12:]) == 1 }

// bodyOffset returns where the body of a message begins, or 0 if it is a request in the old form.
func bodyOffset(message []byte) int {
	const presentForm, flagsAndKind, oldReplyFields = 2013, 5, 20
	switch {
	case len(message) < headerBytes+oldReplyFields:
		return 0
	case binary.LittleEndian.Uint32(message[12:]) == presentForm:
		return headerBytes + flagsAndKind
	case isOldReply(message):
		return headerBytes + oldReplyFields
	}
	return 0
}

// editBody returns the message with a changed body.
func editBody(message []byte, change func(body bson.D) bson.D) []byte {
	at := bodyOffset(message)
	if at == 0 {
		return message
	}
	end := at + int(binary.LittleEndian.Uint32(message[at:]))
	var body bson.D
	if err := bson.Unmarshal(message[at:end], &body); err != nil {
		panic(err)
	}
	changed, err := bson.Marshal(change(body))
	if err != nil {
		panic(err)
	}
	edited := slices.Concat(message[:at], changed, message[end:])
	binary.LittleEndian.PutUint32(edited, uint32(len(edited)))
	return edited
}
