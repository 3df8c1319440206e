// What a secured cluster shows to a browser without a client certificate or a role.

/** @import {Resource} from './api.js' */
import {hasToken, useToken} from './api.js';
import {h} from './dom.js';
import {command, here} from './widgets.js';

/**
 * @param {Resource<unknown>} refused
 * @param {() => void} redraw
 */
export function signIn(refused, redraw) {
  if (location.protocol !== 'https:') {
    // a token would cross the network in the clear
    return h(
      'section.card.signin',
      {},
      h('h2', {}, 'This cluster requires TLS'),
      h(
        'p',
        {},
        h('a', {href: `https://${location.host}${location.pathname}`}, 'Open the console over HTTPS'),
        ' to sign in.',
      ),
    );
  }
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const input = /** @type {HTMLInputElement} */ (event.currentTarget.querySelector('input'));
    useToken(input.value.trim());
    input.value = '';
    redraw();
  };
  const field = {id: 'token', type: 'password', autocomplete: 'off', required: true, pattern: '\\s*[!-~]+\\s*'};
  return h(
    'section.card.signin',
    {},
    h('h2', {}, 'Sign in'),
    h('p', {}, 'Paste a token with the role monitor. It is kept in memory until you reload or close this tab.'),
    h('form', {onsubmit}, h('input', {...field, 'aria-label': 'Token'}), h('button.primary', {}, 'Sign in')),
    (hasToken() || refused.status === 403) && h('p.refusal', {}, refused.error),
    h('p.muted', {}, 'An admin creates one with:'),
    command(
      ['pegasus security grant NAME --role monitor', 'pegasus security token create NAME FILE'].map(here).join('\n'),
    ),
  );
}
