package api

import _ "github.com/gin-gonic/gin"
