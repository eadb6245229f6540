"""Groups from tokens, rights on subjects, validation and the REST proxy, with other people's clients."""
