package storeparts

// DataLossHint ends the message about settings that would lose events, in the stores that have the option AllowDataLoss.
const DataLossHint = ". For tests and caches, set Options.AllowDataLoss, or add rheo_allow_data_loss=true to the rheo command's URL"
