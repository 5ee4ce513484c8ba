# The manual as a website. Build it with scripts/site.
site_name: nuncio
site_url: !ENV [NUNCIO_SITE_URL, ""]
repo_url: !ENV [NUNCIO_REPOSITORY_URL, ""]
site_dir: target/site

# They add the pages outside docs/, and derive the navigation from docs/README.md.
hooks: [scripts/site_hooks.py]
watch: [README.md, runbook.md, CHANGELOG.md, CONTRIBUTING.md]

# The pages of the test suites and benchmarks need no entry in the contents.
not_in_nav: |
  /benches/
  /tests/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.sections, search.highlight, toc.integrate]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/weather-night, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/weather-sunny, name: Switch to light mode }

extra_css: [scripts/site.css]

markdown_extensions:
  - sane_lists
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
  - pymdownx.highlight:
      pygments_lang_class: true
  - pymdownx.tasklist
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
