from tests.release.compat.behaviour.origin import ADDRESS as ADDRESS
from tests.release.compat.behaviour.origin import URL as URL
