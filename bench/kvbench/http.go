package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

const (
	// requestTimeout is above the time for which a node keeps trying.
	requestTimeout = 30 * time.Second
	// attemptsMax bounds the reruns of a transaction after conflicts.
	attemptsMax = 1000
)

// httpAPI calls Pontoon's HTTP API with net/http, over HTTP/1.1 with keep-alive.
type httpAPI struct {
	// The connections that are not in use. There is one for each caller.
	idle chan connection
	// Whether a commit names the keys that were read.
	serializable bool
}

type connection struct {
	client *http.Client
	base   string
}

// connect prepares connection i. The connections are spread evenly over the nodes.
func connect(o options, i int, timeout time.Duration) connection {
	nodes := addresses(o.addr)
	client := &http.Client{Transport: &http.Transport{}, Timeout: timeout}
	return connection{client, "http://" + nodes[i%len(nodes)] + "/api/v1"}
}

// apiError is a response that reports a failure.
type apiError struct{ code, text string }

func (e apiError) Error() string { return e.text }

func hasCode(err error, code string) bool {
	var failure apiError
	return errors.As(err, &failure) && failure.code == code
}

// send returns the body of a successful response.
func (c connection) send(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if method == http.MethodPost {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 == 2 {
		return response.Body, nil
	}
	defer response.Body.Close()
	// A body that is cut short or is not JSON gives an error without a code.
	text, _ := io.ReadAll(response.Body)
	var parsed struct{ Error struct{ Code string } }
	_ = json.Unmarshal(text, &parsed)
	return nil, apiError{parsed.Error.Code, fmt.Sprintf("%s %s: %s: %s", method, path, response.Status, text)}
}

func openHTTP(o options) (httpAPI, error) {
	if o.tls != "" || o.random {
		return httpAPI{}, fmt.Errorf("kind %s supports neither -tls nor -random", o.kind)
	}
	h := httpAPI{make(chan connection, o.clients), o.kind == "http"}
	for i := 0; i < o.clients; i++ {
		h.idle <- connect(o, i, requestTimeout)
	}
	return h, nil
}

func (h httpAPI) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	c := <-h.idle
	defer func() { h.idle <- c }()
	response, err := c.send(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	return io.ReadAll(response)
}

func (h httpAPI) post(ctx context.Context, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if body, err = h.call(ctx, http.MethodPost, path, body); err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

func (h httpAPI) put(ctx context.Context, key, value []byte) error {
	_, err := h.call(ctx, http.MethodPut, "/kv/"+url.PathEscape(string(key)), value)
	return err
}

func (h httpAPI) get(ctx context.Context, key []byte) (bool, error) {
	_, err := h.call(ctx, http.MethodGet, "/kv/"+url.PathEscape(string(key)), nil)
	if hasCode(err, "not_found") {
		return false, nil
	}
	return err == nil, err
}

// attempt is what /commit repeats from the response of /read.
type attempt struct {
	Snapshot string `json:"snapshot,omitempty"`
	CommitID string `json:"commit_id,omitempty"`
}

type readSet struct {
	Keys []string `json:"keys"`
}

type write struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

type commitRequest struct {
	attempt
	Reads  *readSet `json:"reads,omitempty"`
	Writes []write  `json:"writes"`
}

func newCommit(keys, values [][]byte) (request commitRequest) {
	for i := range keys {
		request.Writes = append(request.Writes, write{string(keys[i]), string(values[i])})
	}
	return request
}

func (h httpAPI) commit(ctx context.Context, request commitRequest) error {
	var response struct {
		CommitTS string `json:"commit_ts"`
	}
	err := h.post(ctx, "/commit", request, &response)
	if err == nil && response.CommitTS == "" {
		return errors.New("POST /commit: the response has no commit_ts")
	}
	return err
}

func (h httpAPI) batch(ctx context.Context, keys, values [][]byte) error {
	return h.commit(ctx, newCommit(keys, values))
}

// update reads keys and writes them in one transaction, and reruns it after a conflict.
func (h httpAPI) update(ctx context.Context, keys, values [][]byte) error {
	var reads readSet
	for _, key := range keys {
		reads.Keys = append(reads.Keys, string(key))
	}
	request := newCommit(keys, values)
	if h.serializable {
		request.Reads = &reads
	}
	for attempts := 1; ; attempts++ {
		if err := h.post(ctx, "/read", reads, &request.attempt); err != nil {
			return err
		}
		if err := h.commit(ctx, request); !hasCode(err, "conflict") || attempts == attemptsMax {
			return err
		}
	}
}

func (h httpAPI) swap(ctx context.Context, keys, values [2][]byte) error {
	return h.update(ctx, keys[:], values[:])
}

func (h httpAPI) close() {
	for len(h.idle) > 0 {
		(<-h.idle).client.CloseIdleConnections()
	}
}
