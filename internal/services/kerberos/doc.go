// Package kerberos is the server side of SASL GSSAPI (RFC 4752) over RPC_NEGOTIATION, as Apache
// Pegasus clients speak it. It needs a keytab and never contacts a KDC.
//
//	client                            server
//	LIST_MECHANISMS                   LIST_MECHANISMS_RESP "GSSAPI"
//	SELECT_MECHANISMS "GSSAPI"        SELECT_MECHANISMS_RESP
//	INITIATE AP-REQ                   CHALLENGE AP-REP        (only for mutual authentication,
//	CHALLENGE_RESP empty                                       which the Java client does not ask for)
//	                                  CHALLENGE layer offer
//	CHALLENGE_RESP layer choice       SUCC
//
// It promises:
//
//   - (kerberos.I1) The principal comes from the encrypted part of the ticket, and is returned only with SUCC.
//   - (kerberos.I2) An Acceptor accepts an authenticator at most once.
//   - (kerberos.I3) A negotiation takes at most five messages of at most MaxTokenBytes. No input makes it panic.
//   - (kerberos.I4) No error contains key material, and the client is never told why it failed.
//
// Only AES keys are accepted. A ticket for any principal in the keytab is accepted, so the keytab
// should hold only this service's. Addresses in tickets are not checked.
//
// No security layer is offered: what follows on the connection is neither signed nor encrypted, and
// the connection outlives the ticket. The replay cache is in memory, so an eavesdropper has five
// minutes to replay an exchange to another process with the same key, or to this one after a
// restart. Mutual authentication prevents that, because the server then contributes a fresh key.
//
// gokrb5 supplies message decoding and cryptography. Its service package is not used: that takes the
// client's realm from the authenticator, which the client writes, and its replay cache is global,
// unbounded and cleaned by a goroutine that cannot be stopped.
package kerberos
