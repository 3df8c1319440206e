# The manual as a static site, which `make site` builds. It needs no network and no web server: open site/index.html.
# deploy/site/hooks.py takes the navigation from docs/README.md, and makes the pages render as they do on GitHub.
site_name: Pegasus
strict: true
hooks: [deploy/site/hooks.py]

# The hook shows the examples' source as pages. A copy in site/ would be a second Go package.
exclude_docs: |
  /examples/*/
  /examples/*.sh

validation:
  nav:
    omitted_files: ignore # test/manual checks that each page is in an index
    not_found: warn
  links:
    not_found: warn
    anchors: warn
    absolute_links: warn
    unrecognized_links: warn

theme:
  name: material
  custom_dir: deploy/site/theme
  font: false
  logo: assets/icon.svg
  favicon: assets/icon.svg
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.top, search.highlight, toc.follow]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: black, accent: blue}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: black, accent: blue}
extra_css: [assets/manual.css]
extra:
  generator: false
  polyfills: [assets/iframe-worker.js] # in place of the one that the plugin offline would load from a CDN

plugins:
  - search:
      separator: '[\s\-,:!=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
  - offline

markdown_extensions:
  - sane_lists
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight: {pygments_lang_class: true}
  - pymdownx.superfences:
      custom_fences:
        - {name: output, class: output no-copy, format: !!python/name:pymdownx.superfences.fence_code_format ''}
