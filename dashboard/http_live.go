package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"sync"
	"time"
)

const (
	writeTimeout        = 10 * time.Second // for one write to a viewer
	linger              = 10 * time.Second // how long the collector keeps running without viewers
	reauthorizeInterval = time.Minute      // how often an open stream is authorized again
)

// collector reads the state once per period and broadcasts the changes to all viewers. The first viewer starts it, and
// it stops shortly after the last one has left. The load on the cluster is therefore the same for any number of
// viewers, and zero without any.
type collector struct {
	state   func(context.Context) (*State, error)
	changed func(context.Context) <-chan struct{} // signals a change of the membership

	mu      sync.Mutex
	running bool
	viewers map[*viewer]bool
	last    map[string]any // the last state, or nil before the first
	n       int            // ID of the last event
}

// viewer is one open event stream. Its channel is closed if the viewer falls behind or the state cannot be read. The
// browser then reconnects and receives a full state.
type viewer struct {
	own      map[string]any // fields of the state that the handler adds, which patches never contain
	frames   chan []byte
	hasState bool // has received a full state
}

func newCollector(state func(context.Context) (*State, error), changed func(context.Context) <-chan struct{}) *collector {
	return &collector{state: state, changed: changed, viewers: map[*viewer]bool{}}
}

// addViewer registers a viewer and starts the collector if necessary. Only the values of ctx are used.
func (c *collector) addViewer(ctx context.Context, own map[string]any) *viewer {
	v := &viewer{own: own, frames: make(chan []byte, 8)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.viewers[v] = true
	if c.last != nil {
		c.sendFrame(v, nil)
	}
	if !c.running {
		c.running = true
		go c.run(context.WithoutCancel(ctx))
	}
	return v
}

func (c *collector) removeViewer(v *viewer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.viewers, v)
}

func (c *collector) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := c.changed(ctx)
	for seen := time.Now(); ; {
		began := time.Now()
		next, err := c.readState(ctx)
		if c.publishState(next, err) {
			seen = time.Now()
		} else if time.Since(seen) > linger && c.stopIfUnwatched() {
			return
		}
		period := time.Second
		if next != nil {
			period = time.Duration(next["period_ms"].(float64)) * time.Millisecond
		}
		select {
		case <-time.After(period - time.Since(began)):
		case _, open := <-changed: // show membership changes promptly, but coalesce bursts
			if !open {
				c.publishState(nil, errStale)
				if c.stopIfUnwatched() {
					return
				}
			}
			<-time.After(max(30*time.Millisecond, 200*time.Millisecond-time.Since(began)))
		}
	}
}

func (c *collector) readState(ctx context.Context) (map[string]any, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := c.state(ctx)
	if err != nil {
		return nil, err
	}
	return toJSONMap(s)
}

// publishState sends a state to all viewers and reports whether there were any.
func (c *collector) publishState(next map[string]any, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	watched := len(c.viewers) > 0
	if err != nil { // after the disconnect, the dashboard requests the state and shows the error
		c.last = nil
		for v := range c.viewers {
			c.disconnectViewer(v)
		}
		return watched
	}
	change := mergePatch(c.last, next)
	c.last = next
	c.n++
	data := encodeEvent("patch", c.n, change)
	for v := range c.viewers {
		c.sendFrame(v, data)
	}
	return watched
}

// sendFrame queues a patch, or the full state for a viewer that has not received one yet.
func (c *collector) sendFrame(v *viewer, data []byte) {
	if !v.hasState {
		whole := maps.Clone(c.last)
		maps.Copy(whole, v.own)
		data, v.hasState = encodeEvent("state", c.n, whole), true
	}
	select {
	case v.frames <- data:
	default:
		c.disconnectViewer(v)
	}
}

func (c *collector) disconnectViewer(v *viewer) {
	close(v.frames)
	delete(c.viewers, v)
}

// stopIfUnwatched marks the collector as stopped and returns true, unless a viewer has connected.
func (c *collector) stopIfUnwatched() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.viewers) > 0 {
		return false
	}
	c.running, c.last = false, nil
	return true
}

// serveEventStream sends the state followed by merge patches, as server-sent events.
func (h *handler) serveEventStream(w http.ResponseWriter, r *http.Request) {
	if err := h.authorize(r, Read); err != nil {
		writeError(w, r, asForbidden(err))
		return
	}
	v := h.live.addViewer(r.Context(), map[string]any{"may": h.allowedActions(r)})
	defer h.live.removeViewer(v)

	out := http.NewResponseController(w)
	// A deadline per write lets the stream outlive the server's WriteTimeout, and still closes it when the viewer has
	// silently disappeared.
	send := func(data []byte) bool {
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err := w.Write(data)
		return err == nil && out.Flush() == nil
	}
	checked, begun := time.Now(), false
	for {
		select {
		case data, ok := <-v.frames:
			switch {
			case !ok && !begun:
				writeError(w, r, &Problem{http.StatusServiceUnavailable, "no_state", "The cluster state cannot be read."})
				return
			case !ok:
				return
			case time.Since(checked) > reauthorizeInterval:
				if h.authorize(r, Read) != nil {
					return
				}
				checked = time.Now()
			}
			if !begun {
				begun = true
				head := w.Header()
				head.Set("Content-Type", "text/event-stream")
				head.Set("Cache-Control", "no-store")
				head.Set("X-Accel-Buffering", "no") // otherwise nginx buffers the events
				data = append([]byte("retry: 1000\n\n"), data...)
			}
			if !send(data) {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}

func encodeEvent(event string, id int, document map[string]any) []byte {
	data, err := json.Marshal(document)
	if err != nil {
		panic(err) // unreachable: the document was decoded from JSON
	}
	return fmt.Appendf(nil, "id: %d\nevent: %s\ndata: %s\n\n", id, event, data)
}

// toJSONMap converts a document into its generic JSON representation.
func toJSONMap(document any) (map[string]any, error) {
	data, err := json.Marshal(document)
	if err != nil {
		return nil, err
	}
	var m map[string]any
	return m, json.Unmarshal(data, &m)
}

// mergePatch returns the JSON merge patch (RFC 7396) that turns old into new.
func mergePatch(old, new map[string]any) map[string]any {
	p := map[string]any{}
	for k := range old {
		if _, ok := new[k]; !ok {
			p[k] = nil
		}
	}
	for k, v := range new {
		was, ok := old[k]
		if ok && reflect.DeepEqual(was, v) {
			continue
		}
		a, wasMap := was.(map[string]any)
		b, isMap := v.(map[string]any)
		if wasMap && isMap {
			p[k] = mergePatch(a, b)
			continue
		}
		p[k] = v
	}
	return p
}
