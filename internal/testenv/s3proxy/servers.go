package s3proxy

import (
	"net/http"
	"slices"
	"sync"
)

// Google changes Accept-Encoding before the signature is checked, and marks its answers, as Google Cloud
// Storage does.
func Google(Request) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
		w.Header().Set("X-Guploader-Uploadid", "1")
		server.ServeHTTP(w, r)
	}
}

// EqualParts completes an upload only if its parts have one size, except for a smaller last one, as
// Cloudflare R2 does. Each part must be sent once, in order.
func EqualParts() Rule {
	var mu sync.Mutex // guards sizes
	sizes := map[string][]int64{}
	return func(request Request) Fault {
		return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			id := r.URL.Query().Get("uploadId")
			mu.Lock()
			if request.Operation == Part {
				sizes[id] = append(sizes[id], r.ContentLength)
			}
			sent := sizes[id]
			mu.Unlock()
			if n := len(sent); request.Operation == Complete && n > 1 && slices.Min(sent[:n-1]) != slices.Max(sent) {
				Refuse(http.StatusBadRequest, "InvalidPart")(w, r, server)
			} else {
				server.ServeHTTP(w, r)
			}
		}
	}
}

// OnlyMD5 requires Content-MD5 with every PUT, and knows no newer checksum.
func OnlyMD5(Request) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		newer := r.Header.Get("X-Amz-Checksum-Crc32") + r.Header.Get("X-Amz-Sdk-Checksum-Algorithm")
		if r.Method == http.MethodPut && (r.Header.Get("Content-Md5") == "" || newer != "") {
			Refuse(http.StatusBadRequest, "MissingContentMD5")(w, r, server)
		} else {
			server.ServeHTTP(w, r)
		}
	}
}
