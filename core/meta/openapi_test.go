package meta

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"
)

// description is the published API description, tightened to reject fields that it does not name.
var description = sync.OnceValues(func() (*openapi3.T, error) {
	doc, err := openapi3.NewLoader().LoadFromFile("../../docs/reference/openapi.yaml")
	if err != nil {
		return nil, err
	}
	for _, schema := range doc.Components.Schemas {
		schema.Value.WithoutAdditionalProperties()
	}
	return doc, nil
})

// conforms checks the response to a request that a ServeMux has routed against the description.
func conforms(r *http.Request, w *httptest.ResponseRecorder) error {
	_, path, _ := strings.Cut(r.Pattern, " ")
	doc, err := description()
	if err != nil || !strings.HasPrefix(path, "/api/v1/") {
		return err
	}
	item := doc.Paths.Value(path)
	if item == nil || item.GetOperation(r.Method) == nil {
		return fmt.Errorf("%s is not described", r.Pattern)
	}
	response := item.GetOperation(r.Method).Responses.Status(w.Code)
	if response == nil {
		return fmt.Errorf("status %d is not described", w.Code)
	}
	content := response.Value.Content.Get("application/json")
	if content == nil {
		return nil
	}
	var body any
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil {
		return err
	}
	return content.Schema.Value.VisitJSON(body)
}
