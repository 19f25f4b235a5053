"""The names that frozen scripts import. They must stay, wherever the suite's own modules move."""
