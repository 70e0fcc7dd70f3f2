# What Sphinx needs to know; `make docs` runs it. Pages look as they do without a network: nothing is loaded from elsewhere.
project = 'Celadon'
extensions = ['myst_parser']
include_patterns = ['index.md', 'docs/*.md', 'docs/*/*.md', 'bench/README.md', 'tests/README.md', 'SECURITY.md', 'CONTRIBUTING.md',
                    'CHANGELOG.md', 'docs/c-library/reference/*.md']
smartquotes = False  # it would print --all with a dash
highlight_language = 'none'
myst_heading_anchors = 4
suppress_warnings = ['misc.highlighting_failure']  # examples may leave out something: …
html_theme = 'furo'
html_static_path = ['site.css']
html_css_files = ['site.css']
html_title = 'Celadon'
html_copy_source = False
html_show_copyright = False
html_show_sphinx = False
