package logs

// InstancesToShow is instancesToShow.
var InstancesToShow = instancesToShow
