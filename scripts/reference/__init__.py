"""One module for each generated reference page. Its `page` returns the Markdown blocks, title first."""
