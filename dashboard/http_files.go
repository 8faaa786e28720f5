package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
)

//go:embed web
var embeddedFiles embed.FS

var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8",
	".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
}

// staticFile is a file of the dashboard, prepared for serving.
type staticFile struct {
	contentType, etag string
	plain, zipped     []byte
}

// newFileHandler serves the static files, which are compressed once. Browsers revalidate their cached copy with the
// ETag, so an update takes effect on the next reload.
func newFileHandler(dev fs.FS) http.Handler {
	built, err := fs.Sub(embeddedFiles, "web")
	if err != nil {
		panic(err) // unreachable: the directory is embedded
	}
	files := loadFiles(built)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		files := files
		if dev != nil {
			files = loadFiles(dev)
		}
		name := strings.TrimPrefix(r.URL.Path, "/")
		if name == "" {
			name = "index.html"
		}
		f, ok := files[name]
		if !ok || r.Method != http.MethodGet && r.Method != http.MethodHead {
			http.NotFound(w, r)
			return
		}
		h := w.Header()
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", f.etag)
		h.Set("Vary", "Accept-Encoding")
		if strings.Contains(r.Header.Get("If-None-Match"), f.etag) {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		data := f.plain
		if acceptsGzip(r) {
			h.Set("Content-Encoding", "gzip")
			data = f.zipped
		}
		h.Set("Content-Type", f.contentType)
		h.Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	})
}

func loadFiles(from fs.FS) map[string]staticFile {
	files := map[string]staticFile{}
	names, err := fs.Glob(from, "*")
	if err != nil {
		panic(err) // unreachable: the pattern is valid
	}
	for _, name := range names {
		kind := contentTypes[path.Ext(name)]
		data, err := fs.ReadFile(from, name)
		if err != nil || kind == "" {
			continue
		}
		// The ETag is weak because the compressed and the plain file share it.
		files[name] = staticFile{kind, fmt.Sprintf(`W/"%x"`, sha256.Sum256(data))[:24] + `"`, data, compressGzip(data)}
	}
	return files
}

func acceptsGzip(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
}

func compressGzip(data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(data) // writing to a buffer cannot fail
	_ = w.Close()
	return b.Bytes()
}
