"""The exceptions of this package."""


class Error(Exception):
    """What playdead reports, in one line."""

    __module__ = "playdead"


class MissingProgramError(Error, FileNotFoundError):
    """The program that runs the session, usually `playdead`, is not installed."""

    __module__ = "playdead"

    def __str__(self) -> str:
        return str(self.strerror)
