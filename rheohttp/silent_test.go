package rheohttp_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
)

// pipes is a network in memory, so that a server can run in simulated time.
type pipes struct {
	accepted   chan net.Conn
	closing    sync.Once
	opened     atomic.Int64
	silentUpTo atomic.Int64 // connections up to this number lose what the client sends
}

func (p *pipes) Accept() (net.Conn, error) {
	if conn, ok := <-p.accepted; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p *pipes) Close() error {
	p.closing.Do(func() { close(p.accepted) })
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p.accepted <- server
	return &lossyConn{Conn: client, network: p, number: p.opened.Add(1)}, nil
}

type lossyConn struct {
	net.Conn
	network *pipes
	number  int64
}

func (c *lossyConn) Write(data []byte) (int, error) {
	if c.number <= c.network.silentUpTo.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func TestSilentConnectionIsGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &pipes{accepted: make(chan net.Conn)}
		service := &httptest.Server{Listener: network, EnableHTTP2: true, Config: &http.Server{
			Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.ProtoMajor != 2 {
					t.Errorf("the protocol is %s", r.Proto)
				}
			}),
		}}
		service.StartTLS()
		defer service.Close()
		roots := x509.NewCertPool()
		roots.AddCert(service.Certificate())
		handler := newWebhooks(t, "https://example.com/", &rheohttp.WebhooksOptions{Transport: func(transport *http.Transport) http.RoundTripper {
			transport.DialContext = network.dial
			transport.TLSClientConfig = &tls.Config{RootCAs: roots}
			t.Cleanup(transport.CloseIdleConnections)
			return transport
		}})
		d := &rheo.Delivery{Event: rheo.Event{Key: "acme"}}
		if err := handler(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		network.silentUpTo.Store(1)
		if handler(t.Context(), d) == nil {
			t.Fatal("a request has got a reply on the silent connection")
		}
		if err := handler(t.Context(), d); err != nil || network.opened.Load() != 2 {
			t.Errorf("after the timeout: %v, with %d connections", err, network.opened.Load())
		}
	})
}
