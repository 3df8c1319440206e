import js from '@eslint/js';

const markup = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe', 'createContextualFragment', 'write'];

export default [
  js.configs.recommended,
  {
    rules: {
      'no-undef': 'off', // tsc checks names
      'eqeqeq': 'error',
      'max-len': ['error', 120],
      'no-eval': 'error',
      'no-shadow': 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      'no-restricted-globals': ['error', 'localStorage', 'sessionStorage', 'indexedDB'],
      'no-restricted-properties': [
        'error',
        ...markup.map((property) => ({property, message: 'Describe elements with h from dom.js.'})),
        {object: 'document', property: 'cookie'},
      ],
    },
  },
];
