// Package rest serves the rows of one table over HTTP, as docs/reference/rows-openapi.yaml describes. Each
// request becomes calls of the SDK. Keys are in the query or the body, because clients and proxies normalize paths.
//
// (rest.H1) After any error other than outcome_unknown, a request has changed nothing. That error has a status
// which no common client or proxy repeats.
//
// (rest.H2) No key or value is changed on its way. Input that a decoder would repair is refused.
//
// (rest.H3) A browser renders no stored value, and a web page of another origin can neither read nor write.
//
// (rest.H4) A response has all that was asked for, or says where to continue. Otherwise it is an error.
//
// (rest.H5) The bodies and rows that requests hold stay within bufferBytes, however slowly clients send or read.
package rest
