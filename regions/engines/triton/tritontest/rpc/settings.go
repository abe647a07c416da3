package rpc

import (
	"context"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// TraceSetting reports that tracing is off. Updates are accepted and ignored.
func (s *Server) TraceSetting(context.Context, *pb.TraceSettingRequest) (*pb.TraceSettingResponse, error) {
	value := func(v string) *pb.TraceSettingResponse_SettingValue {
		return &pb.TraceSettingResponse_SettingValue{Value: []string{v}}
	}
	return &pb.TraceSettingResponse{Settings: map[string]*pb.TraceSettingResponse_SettingValue{
		"trace_level": value("OFF"), "trace_rate": value("1000"), "trace_count": value("-1"), "log_frequency": value("0"),
		"trace_file": value(""), "trace_mode": value("triton"),
	}}, nil
}

// LogSettings returns the default log settings. Updates are accepted and ignored.
func (s *Server) LogSettings(context.Context, *pb.LogSettingsRequest) (*pb.LogSettingsResponse, error) {
	flag := func(v bool) *pb.LogSettingsResponse_SettingValue {
		return &pb.LogSettingsResponse_SettingValue{ParameterChoice: &pb.LogSettingsResponse_SettingValue_BoolParam{BoolParam: v}}
	}
	text := func(v string) *pb.LogSettingsResponse_SettingValue {
		return &pb.LogSettingsResponse_SettingValue{ParameterChoice: &pb.LogSettingsResponse_SettingValue_StringParam{StringParam: v}}
	}
	return &pb.LogSettingsResponse{Settings: map[string]*pb.LogSettingsResponse_SettingValue{
		"log_file": text(""), "log_info": flag(true), "log_warning": flag(true), "log_error": flag(true), "log_format": text("default"),
		"log_verbose_level": {ParameterChoice: &pb.LogSettingsResponse_SettingValue_Uint32Param{}},
	}}, nil
}
